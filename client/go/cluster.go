package kvd

import (
	"context"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"time"
)

// This file binds a client to the first cluster that it reaches. See docs/protocol.md
// ("Cluster binding").

var greetingTime = time.Second // How long an attempt waits while another one identifies its address.

const (
	olderTime = time.Minute // How long an address that lacks cluster or fail_fast keeps its identity.

	oldOtherCluster = "option token belongs to another cluster" // An error of nodes before 0.7.0.
)

var oldUnknownField = regexp.MustCompile(`unknown field "(cluster|fail_fast)"`)

// identity is what a client knows about the node at an address.
type identity struct {
	cluster       string    // The field cluster for its requests, or "" if it takes none.
	at            time.Time // Zero if another process may have the address now.
	isOlder       bool      // It has refused a field of 0.7.0, and was not identified since.
	takesFailFast bool
}

func (i identity) isKnown() bool {
	return i.takesFailFast || !i.at.IsZero() && until(i.at.Add(olderTime)) > 0
}

type hello struct {
	Server, Cluster, Token string
	Time                   int64
	StampMin               int64 `json:"stamp_min"`
	FailFast               bool  `json:"fail_fast"`
	AckAll                 bool  `json:"ack_all"`
}

// clusterOf returns the hex digits of a session token that identify its cluster.
func clusterOf(token string) string {
	if len(token) < 18 {
		return token
	}
	return token[10:18]
}

// bind reports whether the token is of this client's cluster.
func (t *transport) bind(token string) bool {
	t.token.CompareAndSwap(nil, &token)
	return clusterOf(token) == clusterOf(*t.token.Load())
}

func otherCluster() *answer {
	return &answer{failure: &Error{Code: "OTHER_CLUSTER", Message: "this node belongs to another cluster than the one " +
		"that this client first reached; correct the endpoints, or create a new client if the cluster was rebuilt"}}
}

// identify returns which fields the line's address takes, or a refusal if the request must
// not be sent there.
func (l *line) identify(ctx context.Context, p params) (node identity, refusal *answer) {
	to := l.attempt.address
	node = l.pool.identity(to)
	if !node.isKnown() { // Callers that start together share one hello.
		if enter(ctx, to.greeting, shorter(l.attempt.share/2, greetingTime)) {
			defer func() { <-to.greeting }()
		}
		node = l.pool.identity(to)
	}
	if node.isKnown() {
		return node, nil
	}
	if !node.isOlder {
		got := l.ask(ctx, "hello", nil)
		if !got.askedAt.IsZero() {
			l.roundTrip.Store(int64(time.Since(got.askedAt)))
		}
		if got.failure == nil {
			return l.acceptHello(got)
		}
		// Older nodes lack the path, and so may a gateway that was set up for them.
		if got.status != http.StatusNotFound && (got.foreignStatus == 0 || got.foreignStatus >= 500) {
			return identity{}, got
		}
	}
	if token := l.token.Load(); token != nil {
		return identity{}, l.checkOlder(ctx, *token)
	}
	return identity{}, l.bindOlder(ctx, p)
}

func (l *line) acceptHello(got *answer) (node identity, refusal *answer) {
	var h hello
	_ = json.Unmarshal(got.response, &h) // isResult has decoded it before.
	if !l.bind(h.Token) {
		return identity{}, otherCluster()
	}
	l.times.start(&groupTime{h.Time, got.askedAt}, h.StampMin)
	if h.AckAll { // A node that says otherwise may only lag behind.
		l.writers.areSupported.Store(true)
	}
	node = identity{cluster: h.Cluster, at: time.Now(), takesFailFast: h.FailFast}
	l.pool.identify(l.attempt.address, node)
	return node, nil
}

func (l *line) checkOlder(ctx context.Context, token string) (refusal *answer) {
	// Every node refuses an empty transaction at once, but it checks the token first.
	got := l.ask(ctx, "kv.txn", params{"token": token})
	if got.failure != nil && got.status != http.StatusBadRequest {
		return got
	}
	if strings.Contains(got.detail.Message, oldOtherCluster) {
		return otherCluster()
	}
	l.pool.identify(l.attempt.address, identity{at: time.Now()})
	return nil
}

func (l *line) bindOlder(ctx context.Context, p params) (refusal *answer) {
	// A key next to the request's own is probably permitted, and has no value to transfer.
	got := l.ask(ctx, "kv.get", params{"key": data(p.firstKey() + "\x00"), "level": "stale", "token": "",
		"deadline_ms": milliseconds(longer(l.attempt.share/2, 1))})
	if got.status == 0 || got.status == http.StatusUnauthorized {
		return got
	}
	var r struct{ Token string }
	if json.Unmarshal(got.response, &r) == nil && r.Token != "" && !l.bind(r.Token) {
		return otherCluster()
	}
	// Without the permission, asking again is useless. After other errors, the next request does.
	if got.status == http.StatusOK || got.status == http.StatusForbidden {
		l.pool.identify(l.attempt.address, identity{at: time.Now()})
	}
	return nil
}
