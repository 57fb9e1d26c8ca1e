package kvd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	defaultEndpoints = "127.0.0.1:7410,127.0.0.1:7420,127.0.0.1:7430"
	maxTimeout       = 4 * time.Minute // The cluster remembers an automatic idempotency key for 5.
)

var (
	urlPattern  = regexp.MustCompile(`^(?:(kvds?)://)?(?:([^:/]*)(?::([^/]*))?@)?([^/?@]+)/?(?:\?ca=(.+))?$`)
	nodePattern = regexp.MustCompile(`^(\[[\w:.]+\]|[\w.-]+):\d{1,5}$`)
	hashPattern = regexp.MustCompile(`^[0-9a-fA-F]{64}$`)
)

// Config configures a Client. The zero value is valid.
type Config struct {
	// Endpoints is "HOST:PORT,..." or a kvds:// URL. Without it and Context, the default
	// is $KVCTL_ENDPOINTS, $KVCTL_CONTEXT, or the nodes of `make up`.
	Endpoints string
	// Timeout limits the failover and retries of one request. The default is 10 s.
	Timeout time.Duration
	// TLS, User and Secret override those of a URL or Context. A login needs TLS.
	TLS          *tls.Config
	User, Secret string
	// Context is the name of a context of kvctl or, if it has a slash, its directory.
	Context string
	// Ordered prefers the endpoints in the listed order, instead of a random one.
	Ordered bool
	// Logger receives warnings, such as a lost lock, and notes about failed nodes and
	// outages. If it is nil, only the warnings are logged, with package log.
	Logger Logger
}

// Logger is implemented by *log.Logger. It must be safe for concurrent use.
type Logger interface {
	Printf(format string, args ...any)
}

func (c *Config) note(format string, args ...any) {
	if c.Logger != nil {
		c.Logger.Printf("kvd: "+format, args...)
	}
}

func (c *Config) warn(format string, args ...any) {
	c.note(format, args...)
	if c.Logger == nil {
		log.Printf("kvd: "+format, args...)
	}
}

// location is a parsed URL or context. Its paths are absolute.
type location struct {
	endpoints                 []string
	scheme, user, secret      string
	caFile, caHash, directory string
}

// firstOf returns a, or b if a is the zero value.
func firstOf[T comparable](a, b T) T {
	if a != *new(T) {
		return a
	}
	return b
}

// locate selects the cluster by kvctl's rules, but ignores kvctl's current context: an
// operator who selects one must not redirect programs.
func (c *Config) locate() (location, error) {
	endpoints, context := c.Endpoints, c.Context
	if endpoints == "" && context == "" {
		context = os.Getenv("KVCTL_CONTEXT")
	}
	if c.Context == "" || c.Context == "none" {
		endpoints = firstOf(endpoints, os.Getenv("KVCTL_ENDPOINTS"))
	}
	given, err := parseURL(firstOf(endpoints, defaultEndpoints))
	if err != nil || context == "" || context == "none" {
		return given, err
	}
	saved, err := readContext(context)
	if endpoints == "" || err != nil && c.Context != "" {
		return saved, err
	}
	isListed := given.scheme == ""
	for _, endpoint := range given.endpoints {
		isListed = isListed && contains(saved.endpoints, endpoint)
	}
	if isListed {
		saved.endpoints = given.endpoints
		return saved, nil
	}
	if c.Context != "" {
		return given, fmt.Errorf("kvd: Endpoints must be HOST:PORT items that context %s lists; omit one of the two", context)
	}
	return given, nil
}

func readContext(name string) (l location, err error) {
	directory := name
	if !strings.Contains(filepath.ToSlash(name), "/") {
		home := os.Getenv("XDG_CONFIG_HOME")
		if !filepath.IsAbs(home) {
			if home, err = os.UserHomeDir(); err != nil {
				return l, fmt.Errorf("kvd: cannot locate context %s: %w", name, err)
			}
			home = filepath.Join(home, ".config")
		}
		directory = filepath.Join(home, "kvctl", name)
	}
	text, err := readText(filepath.Join(directory, "url"))
	if err != nil {
		return l, fmt.Errorf("kvd: cannot read context %s: %w; see: kvctl context", name, err)
	}
	if l, err = parseURL(text); err == nil {
		l.directory, err = filepath.Abs(directory)
	}
	return l, err
}

func parseURL(text string) (l location, err error) {
	invalid := errors.New("kvd: invalid endpoints; use HOST:PORT,... or kvds://USER@HOST:PORT,.../?ca=FILE")
	parts := urlPattern.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return l, invalid
	}
	l.scheme = parts[1]
	for _, node := range strings.Split(parts[4], ",") {
		node = strings.TrimSpace(node)
		if !nodePattern.MatchString(node) {
			return l, invalid
		}
		if !contains(l.endpoints, node) {
			l.endpoints = append(l.endpoints, node)
		}
	}
	for i, field := range map[int]*string{2: &l.user, 3: &l.secret, 5: &l.caFile} {
		if *field, err = url.PathUnescape(parts[i]); err != nil {
			return l, invalid
		}
	}
	if hashPattern.MatchString(parts[5]) {
		l.caFile, l.caHash = "", strings.ToLower(parts[5])
	} else if l.caFile != "" {
		l.caFile, err = filepath.Abs(l.caFile)
	}
	return l, err
}

func contains(list []string, wanted string) bool {
	for _, item := range list {
		if item == wanted {
			return true
		}
	}
	return false
}
