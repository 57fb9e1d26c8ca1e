# debian/source-links.sed - turns the manual's links into the source tree into plain text,
# because the packages do not contain the source. Run with sed -E -z; a link may span lines.

# A link whose text is its path.
s,\[`?([^]`]+)`?\]\(\.\./\1(#[^)]*)?\),`\1`,g

s,\[([^]]+)\]\(\.\./([^)#]+)(#[^)]*)?\),\1 (`\2` in the source),g
