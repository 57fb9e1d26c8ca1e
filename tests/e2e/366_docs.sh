#!/bin/bash
# tests/e2e/366_docs.sh - the reference pages are current and complete, and all links resolve.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 11

# undocumented KIND PAGE: prints the released names of KIND that begin no table row of PAGE.
undocumented() {
  local names
  names=$(sed -n "s/^$1 //p" tests/data/public_names.txt | tr ' ' '\n' | grep .) || return
  ! grep -vxFf <(sed -nE 's/^\| \[?`([a-z0-9_-]+).*/\1/p' "docs/$2.md") <<< "$names"
}

# sources TEST...: lists the source files that pass these tests of find.
sources() {
  find -H ./* .ci \( -path ./build -o -path "./${BUILD##*/}" -o -path ./cluster \) -prune -o -type f \( "$@" \) -print
}

# broken_links: checks the Markdown files below the current directory.
broken_links() {
  local files
  mapfile -t files < <(sources -name '*.md')
  "$python" - "${files[@]}" 2>&1 << 'END'
import collections, os, re, sys

def without_code_blocks(path):
    return re.sub(r"^ *```.*?^ *```", "", open(path).read(), flags=re.M | re.S)

def anchors(path):
    """Yields GitHub's anchor for each heading."""
    seen = collections.Counter()
    for heading in re.findall(r"^#+ (.*)", without_code_blocks(path), re.M):
        text = re.sub(r"\]\(.*?\)", "", heading).strip().lower()
        anchor = re.sub(r"[^\w -]", "", text).replace(" ", "-")
        yield f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
        seen[anchor] += 1

for path in sys.argv[1:]:
    text = re.sub(r"`[^`\n]*`", "", without_code_blocks(path))
    for link in re.findall(r"\]\((?![a-z]+:)([^)\s]+)\)", text):
        name, _, anchor = link.partition("#")
        target = os.path.normpath(os.path.join(os.path.dirname(path), name)) if name else path
        if not os.path.exists(target):
            print(f"{path}: {link}: no such file")
        elif anchor and target.endswith(".md") and anchor not in anchors(target):
            print(f"{path}: {link}: no such heading")
END
}

# The package kvd has a copy of docs/ without the source; see debian/rules.
broken_packaged_links() (
  mkdir -p "$work/package/.ci" && cp -RL docs "$work/package/kvd" &&
    sed -E -z -i -f debian/source-links.sed "$work"/package/kvd/*.md &&
    cd "$work/package" && broken_links
)

missing_pages() {
  local file page
  sources ! -name '*.md' | xargs grep -IoE '\bdocs/[a-z_-]+\.md' | sort -u | while IFS=: read -r file page; do
    [ -f "$page" ] || echo "$file: $page: no such page"
  done
}

unlisted_pages() {
  local page
  for page in docs/*.md; do
    [ "$page" = docs/README.md ] || grep -qF "](${page#docs/})" docs/README.md || echo "$page: not in docs/README.md"
  done
}

# The packages lack the source. The index and the pages that are about the source may link to it freely.
source_links() {
  grep -oE '\]\(\.\./[^)]*\.md(#[^)]*)?\)' docs/*.md | sed -E 's,^docs/(.*):\]\(\.\./(.*)\)$,\1\t\2,' |
    grep -vE '^(README|architecture|benchmarks)\.md' | sort -u
}
listed_links() { awk -F '\t' '!/^#/ && $3 != "" { print $1 FS $2 }' "$e2e/source_links.tsv" | sort; }
unlisted_source_links() {
  diff <(listed_links) <(source_links) | sed -n \
    -e 's,^> \(.*\),\1: move what users need into docs/; or name the algorithm in tests/e2e/source_links.tsv,p' \
    -e 's,^< \(.*\),\1: no such link; remove it from tests/e2e/source_links.tsv,p'
}

unlisted_simulator_modules() {
  local file name
  for file in tests/sim/*.[ch]; do
    name=${file##*/}
    grep -qE "^\| (\`[a-z_]+\`, )*\`${name%.?}\`" tests/sim/README.md || echo "$file: not in the modules of tests/sim/README.md"
  done
}

wrong_limits() { "$python" "$e2e/limits.py" 2>&1; }

ok "the reference pages match the programs" "$python" scripts/reference.py "$BIN" --check
is "they list every released setting" "" undocumented setting configuration
is "they list every released command" "" undocumented command kvctl
is "they list every released metric" "" undocumented metric metrics
is "every relative link and anchor in Markdown files resolves" "" broken_links
is "every link and picture of the packaged manual resolves" "" broken_packaged_links
is "every page that other files cite exists" "" missing_pages
is "the index links to every page" "" unlisted_pages
is "the manual links to the source's READMEs only for listed algorithms" "" unlisted_source_links
is "the simulator's README lists every module" "" unlisted_simulator_modules
is "the page of limits has the numbers of the source" "" wrong_limits
done_testing
