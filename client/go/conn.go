package kvd

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

const largeBody = 1 << 16

// conn is an HTTP/1.1 connection. http.Transport is not used, because it hides whether a
// request was sent, can lose a TLS alert, and cannot be asked for a new connection.
type conn struct {
	socket    net.Conn
	stream    net.Conn // The socket, or TLS on it.
	reader    *bufio.Reader
	secret    string
	idleSince time.Time
}

func (c *conn) close() { c.socket.Close() }

// attempt is one sending of a request to one address.
type attempt struct {
	address     *address
	began, end  time.Time
	wait, share time.Duration // A node may hold it for wait.
	isProbe     bool
	sentAt      atomic.Pointer[time.Time]
	progress    atomic.Pointer[transfer]

	// These are valid once it has ended.
	isReused bool
	status   int // 0 without a response of a node.
	response []byte
	failure  *Error
	detail   errorDetail
}

// sent returns the zero time until the attempt is sent.
func (a *attempt) sent() time.Time { return *firstOf(a.sentAt.Load(), &time.Time{}) }

// overdueAt returns the end of the attempt's share. A transfer extends it, unless that
// pauses for as long, or is too slow to end before the deadline.
func (a *attempt) overdueAt(deadline time.Time) time.Time {
	t := a.progress.Load()
	if a.sent().IsZero() {
		return a.began.Add(a.share)
	} else if t == nil {
		return a.began.Add(a.wait + a.share)
	}
	limit := t.moved.Sub(t.began) + a.share
	if t.count < t.size {
		limit = shorter(limit, longer(deadline.Sub(t.began)/time.Duration(t.size)*time.Duration(t.count), a.share/3))
	}
	return a.began.Add(longer(a.wait+a.share, t.began.Add(limit).Sub(a.began)))
}

// transfer reports the progress of a body to its attempt. size is -1 if it is unknown.
type transfer struct {
	io.ReadCloser
	attempt      *attempt
	began, moved time.Time
	count, size  int64
}

func (t *transfer) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	t.count, t.moved = t.count+int64(n), time.Now()
	copied := *t
	t.attempt.progress.Store(&copied)
	return n, err
}

// send makes the attempt. It has no timeout, and returns promptly when ctx ends.
func (t *transport) send(ctx context.Context, a *attempt, method string, body []byte) {
	err := t.exchange(ctx, a, method, body)
	switch {
	case err == nil && a.status == http.StatusOK:
	case err == nil && json.Unmarshal(a.response, &a.detail) == nil && a.detail.Outcome != "":
		a.detail.complete()
		message := strings.ReplaceAll(a.detail.Message, "https://", "kvds://")
		a.failure = &Error{Code: a.detail.Error, Message: message, unknown: a.detail.Outcome != "not_done"}
	case err == nil:
		a.fail(fmt.Errorf("status %d is not a response of a node's client port", a.status))
	case a.status == 0 && !a.isReused && isTLSRefusal(err):
		a.failure = &Error{Code: "TLS", Message: err.Error()}
	case ctx.Err() != nil && !a.sent().IsZero():
		a.fail(errors.New("no response in time"))
	default:
		a.fail(err)
	}
}

func (a *attempt) fail(err error) {
	a.failure = &Error{Code: "CONNECT", Message: err.Error(), unknown: !a.sent().IsZero() && a.status/100 != 4}
	a.status = 0
}

func (t *transport) exchange(ctx context.Context, a *attempt, method string, body []byte) error {
	request, err := http.NewRequest(http.MethodPost, "http://"+a.address.endpoint+"/v1/"+method, bytes.NewReader(body))
	if err != nil {
		return err
	}
	c := t.pool.take(a.address)
	a.isReused = c != nil
	if c == nil {
		if c, err = t.dial(ctx, a.address, false); err != nil {
			return err
		}
	}
	if ctx.Err() != nil || until(a.end) <= 0 { // After a suspend, a write could be applied twice.
		t.pool.put(a.address, c)
		return errors.New("no connection in time")
	}
	request.Header.Set("Content-Type", "application/json")
	if c.secret != "" {
		request.SetBasicAuth(t.login.user, c.secret)
	}
	now := time.Now()
	a.sentAt.Store(&now)
	if len(body) > largeBody {
		request.Body = &transfer{ReadCloser: request.Body, attempt: a, began: now, size: request.ContentLength}
	}
	isReusable := make(chan bool, 1)
	go func() {
		_ = request.Write(c.stream) // If this fails, a response or an alert may say why.
		var response *http.Response
		if response, err = http.ReadResponse(c.reader, request); err == nil {
			if a.status = response.StatusCode; a.status == http.StatusOK { // Repeated errors must not extend a deadline.
				response.Body = &transfer{ReadCloser: response.Body, attempt: a, began: time.Now(), size: response.ContentLength}
			}
			a.response, err = io.ReadAll(response.Body)
		}
		isReusable <- err == nil && !response.Close && a.status >= 200 && c.reader.Buffered() == 0
	}()
	select {
	case <-ctx.Done():
		c.close()
		<-isReusable
	case ok := <-isReusable:
		if ok && !nodeFailures[a.status] {
			t.pool.put(a.address, c)
		} else {
			c.close()
		}
	}
	return err
}

func (t *transport) dial(ctx context.Context, a *address, wantsNodeCert bool) (*conn, error) {
	host, port, _ := net.SplitHostPort(a.endpoint)
	found, err := t.lookup(ctx, host)
	if err != nil || len(found) == 0 {
		return nil, fmt.Errorf("no address for %s: %w", host, err)
	}
	var ips []string
	for _, ip := range found {
		ips = append(ips, ip.String())
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(t.pool.resolved(a, ips), port))
	if err != nil {
		return nil, err
	}
	login := t.login.reload()
	c := &conn{socket: socket, stream: socket, secret: login.secret}
	if login.tls != nil {
		stream := tls.Client(socket, login.tlsFor(host, wantsNodeCert))
		if err := stream.HandshakeContext(ctx); err != nil {
			c.close()
			if !wantsNodeCert && net.ParseIP(host) == nil && errors.As(err, &x509.UnknownAuthorityError{}) {
				return t.dial(ctx, a, true) // That may have been the node's public.crt.
			}
			return nil, err
		}
		c.stream = stream
	}
	c.reader = bufio.NewReader(c.stream)
	return c, nil
}
