package kvd

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
)

// This file binds a client to the first cluster that it reaches. See docs/failover.md
// ("Cluster binding").

var greetingTime = time.Second // How long an attempt waits while another one identifies its address.

type hello struct {
	Server, Cluster, Token string
	Time                   int64
	StampMin               int64 `json:"stamp_min"`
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

func lacksHello() *answer {
	return &answer{failure: &Error{Code: "CONNECT", Message: "this address has no /v1/hello; " +
		"use a node's client port, or a gateway that passes the path on"}}
}

// identify returns the field cluster for requests to the line's address, or a refusal if the
// request must not be sent there.
func (l *line) identify(ctx context.Context) (cluster string, refusal *answer) {
	to := l.attempt.address
	cluster = l.pool.identity(to)
	if cluster == "" { // Callers that start together share one hello.
		if enter(ctx, to.greeting, shorter(l.attempt.share/2, greetingTime)) {
			defer func() { <-to.greeting }()
		}
		cluster = l.pool.identity(to)
	}
	if cluster != "" {
		return cluster, nil
	}
	got := l.greet(ctx)
	if !got.askedAt.IsZero() {
		l.roundTrip.Store(int64(time.Since(got.askedAt)))
	}
	if got.status == http.StatusNotFound || got.foreignStatus == http.StatusNotFound {
		return "", lacksHello()
	}
	if got.failure != nil {
		return "", got
	}
	return l.acceptHello(got)
}

func (l *line) acceptHello(got *answer) (cluster string, refusal *answer) {
	var h hello
	_ = json.Unmarshal(got.response, &h) // isResult has decoded it before.
	if !l.bind(h.Token) {
		return "", otherCluster()
	}
	l.times.start(&groupTime{h.Time, got.askedAt}, h.StampMin)
	l.pool.identify(l.attempt.address, h.Cluster)
	return h.Cluster, nil
}
