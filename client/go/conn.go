package kvd

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// attempt is one sending of a request to one address.
type attempt struct {
	address     *address
	began, end  time.Time
	wait, share time.Duration // A node may hold it for wait.
	cancel      context.CancelFunc
	guard       func() *Error        // That of its request.
	busy        atomic.Pointer[conn] // The connection on which it waits, or nil.
	isProbe     bool
	reconnects  bool // It takes no idle connection.
	expiries    int  // Of the request's earlier attempts.
	sentAt      atomic.Pointer[time.Time]
	stamp       atomic.Int64 // 0 unless the client has added one.
	progress    atomic.Pointer[transfer]

	// These are valid once it has ended.
	isReused   bool
	hold       time.Duration // Its deadline_ms, or 0 for a long poll.
	isDeclined bool          // The node works, but cannot serve this request now.
	answer
}

// abandon makes the attempt end promptly. Closing the connection ends a read or write that
// blocks, so no further goroutine has to wait for the context.
func (a *attempt) abandon() {
	a.cancel()
	if c := a.busy.Swap(nil); c != nil {
		c.close()
	}
}

// refusal returns nil if the attempt may be sent now.
func (a *attempt) refusal() *answer {
	if a.guard == nil {
		return nil
	}
	failure := a.guard()
	if failure == nil {
		return nil
	}
	failure.isLocal = true
	return &answer{failure: failure}
}

// sent returns the zero time until the attempt is sent.
func (a *attempt) sent() time.Time {
	if at := a.sentAt.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// mayApply reports whether a node can have received a request that it may accept.
func (a *attempt) mayApply() bool { return !a.sent().IsZero() }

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
	io.Reader
	attempt      *attempt
	began, moved time.Time
	count, size  int64
	isResponse   bool
}

func (t *transfer) Read(p []byte) (int, error) {
	n, err := t.Reader.Read(p)
	t.count, t.moved = t.count+int64(n), time.Now()
	copied := *t
	t.attempt.progress.Store(&copied)
	return n, err
}

// line is the connection of one attempt, over which it identifies the node and then sends
// its request. It reconnects if a response closes the connection.
type line struct {
	*transport
	attempt *attempt
	conn    *conn
}

// send makes the attempt. It has no timeout, and returns promptly once it is abandoned.
// compose completes the request once the node is known to be of the client's cluster.
func (t *transport) send(ctx context.Context, a *attempt, compose func(cluster string) post) {
	l := &line{transport: t, attempt: a}
	got := l.deliver(ctx, compose)
	if got.status != 0 {
		t.pool.noteResponse(a.address)
	}
	hasExpired := a.hold > 0 && got.status >= 500 && time.Since(got.askedAt) > a.hold/2
	a.isDeclined = hasExpired || got.detail.CutOff != nil
	if l.conn != nil && nodeFailures[got.status] && !a.isDeclined {
		l.conn.close()
	} else if l.conn != nil {
		t.pool.put(a.address, l.conn, a.isDeclined)
	}
	a.answer = *got
}

func (l *line) deliver(ctx context.Context, compose func(cluster string) post) (got *answer) {
	if got = l.attempt.refusal(); got != nil {
		return got
	}
	if got = l.connect(ctx); got != nil {
		return got
	}
	cluster, got := l.identify(ctx)
	if got != nil {
		return got
	}
	if got = l.connect(ctx); got != nil {
		return got
	}
	if ctx.Err() != nil || until(l.attempt.end) <= 0 { // After a suspend, the caller's time is over.
		return noAnswer(errors.New("no connection in time"))
	}
	if got = l.attempt.refusal(); got != nil { // Connecting may have taken long.
		return got
	}
	composed, now := compose(cluster), time.Now()
	l.attempt.sentAt.Store(&now)
	return l.exchange(ctx, composed, l.attempt)
}

// connect returns nil once the line has a connection.
func (l *line) connect(ctx context.Context) (failed *answer) {
	if l.conn != nil {
		return nil
	}
	if !l.attempt.reconnects {
		l.conn = l.pool.take(l.attempt.address)
	}
	l.attempt.isReused = l.conn != nil
	if l.conn != nil {
		return nil
	}
	var err error
	if l.conn, err = l.dial(ctx, l.attempt.address, false); err != nil {
		return l.broken(err)
	}
	return nil
}

func (l *line) broken(err error) *answer {
	if !l.attempt.isReused && isTLSRefusal(err) {
		return &answer{failure: &Error{Code: "TLS", Message: err.Error()}}
	}
	return noAnswer(err)
}

// greet asks for hello on the attempt's connection.
func (l *line) greet(ctx context.Context) *answer {
	return l.exchange(ctx, post{method: "hello"}, &attempt{}) // This is no progress of the caller's request.
}

// exchange sends a request and reads its response. It reports their progress to a.
func (l *line) exchange(ctx context.Context, request post, a *attempt) *answer {
	c, askedAt := l.conn, time.Now()
	l.attempt.busy.Store(c)
	if ctx.Err() != nil { // abandon may have run before it could see the connection.
		c.close()
	}
	_ = c.write(request, a) // If this fails, a response or an alert may say why.
	response, err := c.read(a)
	wasAbandoned := l.attempt.busy.Swap(nil) == nil
	if err != nil || wasAbandoned || !response.isReusable {
		c.close()
		l.conn = nil
	}
	switch {
	case err == nil:
		got := answerOf(request, response)
		got.askedAt = askedAt
		if request.takesMsgpack && got.result != nil { // Its caller needs only the reply, which has copies.
			got.response = nil
			freeBody(response.body)
		}
		if t := a.progress.Load(); got.result != nil && t != nil {
			got.result.arrival = arrival{bytes: t.count, began: t.began.Sub(askedAt), done: t.moved.Sub(askedAt)}
		}
		if got.status != 0 {
			l.roundTrip.Store(int64(shorter(time.Duration(l.roundTrip.Load()), time.Since(askedAt))))
		}
		return got
	case response.status == 0 && isTLSRefusal(err):
		return l.broken(err)
	case ctx.Err() != nil:
		return noAnswer(errors.New("no response in time"))
	}
	return noAnswer(err)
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
	c := &conn{socket: socket, stream: socket, headers: headersFor(a.endpoint, t.login.user, login.secret)}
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
	c.reader, c.writer = bufio.NewReader(c.stream), bufio.NewWriter(c.stream)
	return c, nil
}
