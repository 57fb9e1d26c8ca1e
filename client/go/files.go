package kvd

import (
	"fmt"
	"os"
	"strings"
	"unicode/utf8"
)

// readText reads a file of a context: its URL, secret, certificates or key. It returns UTF-8
// text without its byte order mark and surrounding white space. kvctl and the Python client
// have the same rule.
func readText(path string) (string, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	var cause string
	switch text := string(content); {
	case strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff"):
		cause = "is UTF-16"
	case strings.Contains(text, "\x00"):
		cause = "has a NUL byte"
	case !utf8.ValidString(text):
		cause = "is not valid UTF-8"
	default:
		return strings.TrimFunc(text, isSpace), nil
	}
	return "", fmt.Errorf("%s %s; save it as UTF-8 text", path, cause)
}

// isSpace includes control characters, the no-break space, the zero-width space and the byte order mark.
func isSpace(r rune) bool { return r <= ' ' || r == '\u00a0' || r == '\u200b' || r == '\ufeff' }
