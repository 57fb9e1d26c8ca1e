// Package kvd is the client for kvd, a Raft-replicated key-value store. See docs/go.md.
//
// Keys and values are strings, which may contain any bytes.
package kvd

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"time"
)

const (
	defaultEndpoints = "127.0.0.1:7410,127.0.0.1:7420,127.0.0.1:7430"
	maxTimeout       = 4 * time.Minute        // The cluster remembers an idempotency key for 5.
	responseGrace    = 100 * time.Millisecond // Lets a node's own timeout arrive.
)

var (
	urlPattern  = regexp.MustCompile(`^(?:(kvds?)://)?(?:([^:/]*)(?::([^/]*))?@)?([^/?@]+)/?(?:\?ca=(.+))?$`)
	nodePattern = regexp.MustCompile(`^(\[[\w:.]+\]|[\w.-]+):\d{1,5}$`)
	hashPattern = regexp.MustCompile(`^[0-9a-fA-F]{64}$`)
	// These errors are the outcome of every attempt of a write, not only of the last one.
	finalCodes  = map[string]bool{"BAD_REQUEST": true, "OVERFLOW": true, "TOO_LARGE": true, "CROSS_SLOT": true}
	retryStatus = map[int]bool{0: true, 408: true, 429: true, 500: true, 502: true, 503: true, 504: true}
)

// Config configures a Client. The zero value is valid.
type Config struct {
	// Endpoints is "HOST:PORT,..." or a kvds:// URL. The default is $KVCTL_ENDPOINTS, or
	// the nodes of `make up`.
	Endpoints string
	// Timeout limits the failover and retries of one request. The default is 10 s.
	Timeout time.Duration
	// TLS, User and Secret override those of a URL. A login needs TLS.
	TLS          *tls.Config
	User, Secret string
}

// Client is a client of one cluster. It is safe for concurrent use, and applies each
// write at most once.
type Client struct {
	*transport
	session *session
}

type transport struct {
	config    Config
	nodes     []string
	http      *http.Transport
	preferred atomic.Int64
}

// New returns a client. It connects at its first request.
func New(config Config) (*Client, error) {
	for _, endpoints := range []string{os.Getenv("KVCTL_ENDPOINTS"), defaultEndpoints} {
		if config.Endpoints == "" {
			config.Endpoints = endpoints
		}
	}
	if config.Timeout == 0 {
		config.Timeout = 10 * time.Second
	}
	if config.Timeout < 0 || config.Timeout > maxTimeout {
		return nil, fmt.Errorf("kvd: Timeout must be above 0 and at most %v", maxTimeout)
	}
	t := &transport{config: config}
	if err := t.parseEndpoints(); err != nil {
		return nil, err
	}
	t.http = &http.Transport{TLSClientConfig: t.config.TLS, MaxIdleConnsPerHost: 32, DisableCompression: true,
		TLSHandshakeTimeout: config.Timeout}
	return &Client{transport: t}, nil
}

// Close closes the idle connections. Locks and leases stay held until they are released.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func (t *transport) parseEndpoints() error {
	invalid := errors.New("kvd: invalid endpoints; use HOST:PORT,... or kvds://USER@HOST:PORT,.../?ca=FILE")
	c := &t.config
	parts := urlPattern.FindStringSubmatch(strings.TrimSpace(c.Endpoints))
	if parts == nil {
		return invalid
	}
	for _, node := range strings.Split(parts[4], ",") {
		if node = strings.TrimSpace(node); !nodePattern.MatchString(node) {
			return invalid
		}
		t.nodes = append(t.nodes, node)
	}
	var ca string
	for i, field := range map[int]*string{2: &c.User, 3: &c.Secret, 5: &ca} {
		text, err := url.PathUnescape(parts[i])
		if err != nil {
			return invalid
		}
		if *field == "" {
			*field = text
		}
	}
	switch {
	case c.TLS != nil:
	case parts[1] != "kvds":
		if c.User+c.Secret+ca != "" {
			return errors.New("kvd: a login or a CA needs TLS; use kvds:// endpoints, or set Config.TLS")
		}
	case ca == "":
		c.TLS = &tls.Config{}
	case hashPattern.MatchString(ca):
		return errors.New("kvd: ca=HASH is not supported; use ca=FILE, with the cluster's ca.crt")
	default:
		pem, err := os.ReadFile(ca)
		if err != nil {
			return fmt.Errorf("kvd: cannot read the CA: %w", err)
		}
		c.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		if !c.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("kvd: %s has no PEM certificate; use the cluster's ca.crt", ca)
		}
	}
	return nil
}

// data is a key or value in JSON: a string, or {"b64": ...} for any bytes.
type data string

type base64Data struct {
	B64 []byte `json:"b64"`
}

func (d data) MarshalJSON() ([]byte, error) { return json.Marshal(base64Data{append([]byte{}, d...)}) }

func (d *data) UnmarshalJSON(text []byte) error {
	if text[0] != '{' {
		return json.Unmarshal(text, (*string)(d))
	}
	var wrapped base64Data
	err := json.Unmarshal(text, &wrapped)
	*d = data(wrapped.B64)
	return err
}

type params map[string]any

type request struct {
	method  string
	params  params
	write   bool
	timeout time.Duration // 0: the client's.
	wait    time.Duration // How much longer a node may hold the request.
	prepare func(params)  // Sets the parameters that differ between attempts.
}

func randomID() string {
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		panic(err)
	}
	return hex.EncodeToString(id[:])
}

func milliseconds(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

func shorter(a, b time.Duration) time.Duration {
	if a < b {
		return a
	}
	return b
}

// call sends a request to one node after another, until one responds or the timeout
// passes. It decodes the result into out, and returns when that attempt began.
func (t *transport) call(ctx context.Context, r request, out any) (time.Time, error) {
	if r.timeout == 0 {
		r.timeout = t.config.Timeout
	}
	if r.write && r.params["idem"] == nil {
		r.params["idem"] = randomID()
	}
	deadline, waitLeft := time.Now().Add(r.timeout), r.wait
	index, pause, mayBeApplied := int(t.preferred.Load()), 20*time.Millisecond, false
	var failure, refusal *Error
	for attempts := 1; ; attempts++ {
		sent := time.Now()
		var status int
		if status, failure = t.send(ctx, t.nodes[index], r, shorter(r.timeout/3, deadline.Sub(sent))+r.wait, out); failure == nil {
			return sent, nil
		}
		waited := shorter(time.Since(sent), waitLeft) // Does not count toward the timeout.
		deadline, waitLeft = deadline.Add(waited), waitLeft-waited
		failure.Message += fmt.Sprintf(" (%s at %s)", r.method, t.nodes[index])
		mayBeApplied = mayBeApplied || r.write && failure.unknown
		if failure.Code == "COMPACTED" || failure.Code == "TLS" {
			refusal = failure // Another node may not have this error, so each is asked once.
		} else if !retryStatus[status] {
			mayBeApplied = mayBeApplied && !finalCodes[failure.Code]
			break
		}
		index = (index + 1) % len(t.nodes)
		if !errors.Is(ctx.Err(), context.Canceled) {
			t.preferred.Store(int64(index))
		}
		if attempts%len(t.nodes) == 0 {
			if refusal != nil {
				failure = refusal
				break
			}
			jitter := time.Duration(time.Now().UnixNano()) % (pause/2 + 1)
			sleep(ctx, shorter(pause/2+jitter, time.Until(deadline)))
			pause = shorter(2*pause, shorter(500*time.Millisecond, r.timeout/10))
		}
		if failure.cause = ctx.Err(); failure.cause != nil || !time.Now().Before(deadline) {
			if failure.unavailable = failure.cause == nil; !failure.unavailable && failure.Code == "CONNECT" {
				failure.Code = "CANCELED"
			}
			break
		}
	}
	if failure.unknown = mayBeApplied; mayBeApplied {
		failure.Message = "the write may have been applied; its last attempt got " + failure.Code + ": " + failure.Message
		failure.Code = "UNKNOWN"
	}
	return time.Time{}, failure
}

func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// send makes one attempt. It returns the HTTP status, or 0 without a valid response.
func (t *transport) send(ctx context.Context, node string, r request, limit time.Duration, out any) (int, *Error) {
	if limit < time.Millisecond {
		limit = time.Millisecond
	}
	body := params{"deadline_ms": milliseconds(limit)}
	for name, value := range r.params {
		body[name] = value
	}
	if r.prepare != nil {
		r.prepare(body)
	}
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	ctx, cancel := context.WithTimeout(ctx, limit+responseGrace)
	defer cancel()
	status, text, err := t.post(ctx, node, r.method, body)
	var reply struct{ Error, Message, Outcome string }
	if err == nil && status == http.StatusOK {
		if err = json.Unmarshal(text, out); err == nil {
			return status, nil
		}
	} else if err == nil {
		if json.Unmarshal(text, &reply) == nil && reply.Outcome != "" {
			message := strings.ReplaceAll(reply.Message, "https://", "kvds://")
			return status, &Error{Code: reply.Error, Message: message, unknown: reply.Outcome != "not_done"}
		}
		err = fmt.Errorf("status %d is not a response of a node's client port", status)
	}
	failure := &Error{Code: "CONNECT", Message: err.Error(), unknown: connected.Load() && status/100 != 4}
	if errors.As(err, &x509.UnknownAuthorityError{}) || errors.As(err, &x509.HostnameError{}) ||
		errors.As(err, &x509.CertificateInvalidError{}) {
		failure.Code = "TLS"
	}
	return 0, failure
}

func (t *transport) post(ctx context.Context, node, method string, body params) (int, []byte, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return 0, nil, err
	}
	scheme := "http://"
	if t.config.TLS != nil {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+node+"/v1/"+method, bytes.NewReader(text))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if t.config.Secret != "" {
		req.SetBasicAuth(t.config.User, t.config.Secret)
	}
	response, err := t.http.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	return response.StatusCode, text, err
}
