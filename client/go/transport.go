// Package kvd is the client for kvd, a Raft-replicated key-value store. See docs/go.md.
//
// Keys and values are strings, which may contain any bytes.
package kvd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
)

var (
	idemMethods = map[string]bool{"kv.put": true, "kv.del": true, "kv.cas": true, "kv.incr": true, "kv.getset": true,
		"kv.touch": true, "kv.add": true, "kv.delrange": true, "kv.txn": true}
	readMethods = map[string]bool{"kv.get": true, "kv.range": true, "kv.count": true, "kv.watch": true,
		"lock.info": true, "sem.info": true, "election.leader": true, "lock.list": true}
)

// Client is a client of one cluster. It is safe for concurrent use, and applies each
// write at most once.
type Client struct {
	*transport
	session    *session
	isUnfenced bool
}

type transport struct {
	config     Config
	login      *login
	pool       *pool
	lookup     func(ctx context.Context, host string) ([]net.IPAddr, error)
	hasReached atomic.Bool // Some request has succeeded, so the endpoints are right.
	admissions admissions
	latency    atomic.Int64 // Of the last successful attempt that was no long poll.
	roundTrip  atomic.Int64 // The shortest exchange since an address was last identified.
	hotKeys    sync.Map     // A semaphore for each list of keys whose updates take turns after a conflict.
	hasOutage  atomic.Bool
	token      atomic.Pointer[string] // The first session token from a node. It identifies the cluster.
	times      groupTimes
	writers    writers
	holds      *holds
	clockSkew  atomic.Int64 // The cluster's clock less this machine's, in microseconds.
}

// New returns a client. It connects at its first request.
func New(config Config) (*Client, error) {
	if config.Timeout == 0 {
		config.Timeout = 10 * time.Second
	}
	if config.Timeout < 0 || config.Timeout > maxTimeout {
		return nil, fmt.Errorf("kvd: Timeout must be above 0 and at most %v", maxTimeout)
	}
	from, err := config.locate()
	if err != nil {
		return nil, err
	}
	t := &transport{config: config, lookup: net.DefaultResolver.LookupIPAddr, admissions: newAdmissions(), holds: newHolds()}
	if t.login, err = newLogin(&t.config, from); err != nil {
		return nil, err
	}
	t.pool = newPool(&t.config, from.endpoints)
	return &Client{transport: t}, nil
}

// Close closes the idle connections. Locks and leases stay held until they are released.
func (c *Client) Close() { c.pool.closeIdle(nil) }

// outlasts reports whether a wait continues after a request's result. It logs the
// beginning and the end of an outage, once for all waits.
func (t *transport) outlasts(err error) bool {
	isOutage := errors.Is(err, ErrUnavailable) && t.hasReached.Load()
	if isOutage && !t.hasOutage.Swap(true) {
		t.config.note("the cluster is unavailable, so watches and leases may be outdated: %v", err)
	} else if err == nil && t.hasOutage.Swap(false) {
		t.config.note("the cluster is available again")
	}
	return isOutage
}

// Call calls any method of docs/http.md, with the client's login, failover and retries.
// A write to keys is applied at most once. Unless result is nil, the response is decoded
// into it as by json.Unmarshal; declare its keys and values as Bytes.
func (c *Client) Call(ctx context.Context, method string, parameters map[string]any, result any) error {
	if v := reflect.ValueOf(result); result != nil && (v.Kind() != reflect.Pointer || v.IsNil()) {
		return &Error{Code: "BAD_REQUEST", Message: "the result of Call must be a pointer or nil"}
	}
	q := request{method: url.PathEscape(method), params: params{}, write: !readMethods[method]}
	for name, value := range parameters {
		q.params[name] = withData(value)
	}
	if method == "kv.txn" {
		q.write = q.params.hasWrites()
	}
	q.wait, q.nodeTime = durationOf(parameters["wait_ms"]), durationOf(parameters["deadline_ms"])
	if method == "kv.watch" && parameters["wait_ms"] == nil {
		q.wait = 30 * time.Second
	}
	if parameters["owner"] != nil && parameters["attempt"] == nil {
		q.attempts = &attemptClock{skew: &c.clockSkew}
	}
	var response json.RawMessage
	if _, err := c.callWithin(ctx, q, &response); err != nil || result == nil {
		return err
	}
	if err := json.Unmarshal(response, result); err != nil {
		return &Error{Code: "PROTOCOL", Message: "cannot decode the result: " + err.Error(), unknown: q.write}
	}
	return nil
}

// durationOf converts a number of milliseconds, of any type. Other values give 0.
func durationOf(ms any) time.Duration {
	text, _ := json.Marshal(ms)
	d, _ := time.ParseDuration(string(text) + "ms")
	return longer(d, 0)
}
