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
	"time"
)

// conn is an HTTP/1.1 connection. http.Transport is not used, because it hides whether a
// request was sent, can lose a TLS alert, and cannot be asked for a new connection.
type conn struct {
	socket    net.Conn
	stream    net.Conn // The socket, or TLS on it.
	reader    *bufio.Reader
	secret    string
	idleSince time.Time
	expiry    *time.Timer
}

func (c *conn) close() { c.socket.Close() }

// attempt is one sending of a request to one address.
type attempt struct {
	address    *address
	began, end time.Time
	needsNew   bool // It must not use an idle connection.

	isReused, isSent bool
	status           int // 0 without a response of a node.
	response         []byte
	failure          *Error
}

// send makes the attempt. It returns promptly when ctx ends.
func (t *transport) send(ctx context.Context, a *attempt, method string, body []byte) {
	ctx, cancel := context.WithDeadline(ctx, a.end)
	defer cancel()
	err := t.exchange(ctx, a, method, body)
	var reply struct{ Error, Message, Outcome string }
	switch {
	case err == nil && a.status == http.StatusOK:
	case err == nil && json.Unmarshal(a.response, &reply) == nil && reply.Outcome != "":
		message := strings.ReplaceAll(reply.Message, "https://", "kvds://")
		a.failure = &Error{Code: reply.Error, Message: message, unknown: reply.Outcome != "not_done"}
	case err == nil:
		a.fail(fmt.Errorf("status %d is not a response of a node's client port", a.status))
	case a.status == 0 && !a.isReused && isTLSRefusal(err):
		a.failure = &Error{Code: "TLS", Message: err.Error()}
	case ctx.Err() != nil && a.isSent:
		a.fail(errors.New("no response in time"))
	default:
		a.fail(err)
	}
}

func (a *attempt) fail(err error) {
	a.failure = &Error{Code: "CONNECT", Message: err.Error(), unknown: a.isSent && a.status/100 != 4}
	a.status = 0
}

func (t *transport) exchange(ctx context.Context, a *attempt, method string, body []byte) error {
	request, err := http.NewRequest(http.MethodPost, "http://"+a.address.endpoint+"/v1/"+method, bytes.NewReader(body))
	if err != nil {
		return err
	}
	var c *conn
	if !a.needsNew {
		c = t.pool.take(a.address)
	}
	if a.isReused = c != nil; !a.isReused {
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
	a.isSent = true
	isReusable := make(chan bool, 1)
	go func() {
		_ = request.Write(c.stream) // If this fails, a response or an alert may say why.
		var response *http.Response
		if response, err = http.ReadResponse(c.reader, request); err == nil {
			a.status = response.StatusCode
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
