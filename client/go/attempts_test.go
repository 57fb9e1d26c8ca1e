package kvd

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// These tests cover cut-off nodes, unavailable groups and large requests. Their clients have
// a timeout of a minute, so a test that waits for a share or a deadline exceeds soon.

const soon = 15 * time.Second

func cutOff(string, params) (int, string) {
	return 503, `{"error":"NO_LEADER","message":"","outcome":"not_done","cut_off_ms":2000}`
}

// traffic counts the requests and connections of nodes.
type traffic struct {
	requests, connections atomic.Int64
	peers                 sync.Map
}

func (c *traffic) of(n node) node {
	return func(method string, p params) (int, string) {
		c.requests.Add(1)
		if _, isKnown := c.peers.LoadOrStore(p["peer"], true); !isKnown {
			c.connections.Add(1)
		}
		return n(method, p)
	}
}

// lacking is cut off from the group of one key.
func lacking(key string) node {
	return func(method string, p params) (int, string) {
		if p.firstKey() == key && p["fail_fast"] == true {
			return cutOff(method, p)
		} else if p.firstKey() == key {
			return silent(method, p)
		}
		return serving(method, p)
	}
}

func await(t *testing.T, condition func() bool) {
	t.Helper()
	for end := within(t, soon); !condition(); time.Sleep(time.Millisecond) {
		if end.Err() != nil {
			t.Fatal("the condition was not met in time")
		}
	}
}

// background runs a function many times at once, and returns a channel for its errors.
func background(t *testing.T, count int, each func(context.Context) error) chan error {
	errs := make(chan error, count)
	ctx, cancel := context.WithCancel(ctx)
	t.Cleanup(cancel)
	go parallel(count, func(int) { errs <- each(ctx) })
	return errs
}

func succeedSoon(t *testing.T, errs chan error) {
	t.Helper()
	await(t, func() bool { return len(errs) == cap(errs) })
	for len(errs) > 0 {
		want(t, <-errs, nil)
	}
}

func putTo(c *Client, key, value string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := c.Put(ctx, key, value)
		return err
	}
}

func TestACutOffNodeIsAvoidedOnceAnotherServes(t *testing.T) {
	var first traffic
	c := fake(t, first.of(lacking("k")), serving)
	succeedSoon(t, background(t, 1, putTo(c, "k", "")))
	want(t, put(ctx, c), nil)
	want(t, first.requests.Load(), int64(1))
}

func TestAnEvenSplitNeedsNoNewConnections(t *testing.T) {
	var all traffic
	c := fake(t, all.of(lacking("a")), all.of(lacking("b")))
	for _, key := range strings.Repeat("ab", 20) {
		must(c.Put(ctx, string(key), ""))
	}
	want(t, all.connections.Load(), int64(2))
	want(t, len(c.config.Logger.(lines)) <= 4, true)
}

func TestABalancerLeadsToBothSidesOfASplit(t *testing.T) {
	var all traffic
	var lacks sync.Map
	c := fake(t, all.of(func(method string, p params) (int, string) {
		key, _ := lacks.LoadOrStore(p["peer"], string("ba"[all.connections.Load()%2]))
		return lacking(key.(string))(method, p)
	}))
	end := within(t, soon)
	for _, key := range strings.Repeat("ab", 20) {
		must(c.Put(end, string(key), ""))
	}
}

func TestASilentAddressDoesNotDelayTheReturnToANodeThatDeclined(t *testing.T) {
	var first traffic
	c := fake(t, first.of(func(method string, p params) (int, string) {
		if first.requests.Load() < 4 {
			return cutOff(method, p)
		}
		return serving(method, p)
	}), silent)
	succeedSoon(t, background(t, 1, putTo(c, "k", "")))
}

func TestAGroupWithoutAQuorumCausesNoStormAndDelaysNoOther(t *testing.T) {
	const callers = 500
	var all, dead traffic
	var isBack atomic.Bool
	n := all.of(func(method string, p params) (int, string) {
		if isBack.Load() {
			return serving(method, p)
		}
		return lacking("dead")(method, p)
	})
	c := fake(t, n, n, dead.of(silent))
	began, errs := time.Now(), background(t, callers, putTo(c, "dead", ""))
	// On a busy machine, most stalled requests wait for a retry's place instead of pausing.
	a := c.admissions.requests
	await(t, func() bool {
		return all.requests.Load() > callers*4/5 && a.stalled.Load() > 0 && a.callers.Load() < callers/5
	})
	succeedSoon(t, background(t, 1, putTo(c, "k", "")))
	before := all.requests.Load()
	await(t, func() bool { return all.requests.Load() > before+20 })
	seconds := int64(time.Since(began)/time.Second) + 1
	want(t, all.requests.Load() < 4*callers+500*seconds, true)
	want(t, all.connections.Load() <= 2*(maxRequests+spareBurst+seconds), true)
	want(t, dead.connections.Load() <= spareBurst+seconds, true)
	isBack.Store(true)
	succeedSoon(t, errs)
}

func TestRequestsThatANodeHoldsLeavePlacesForOthers(t *testing.T) {
	var all traffic
	end, stop := context.WithCancel(ctx)
	defer stop()
	c := fake(t, all.of(func(method string, p params) (int, string) {
		if p.firstKey() != "dead" {
			return serving(method, p)
		}
		sleepUntil(end, time.Now().Add(durationOf(p["deadline_ms"])))
		return refuse(503, "NO_LEADER", "")
	}))
	began := time.Now()
	background(t, 300, putTo(c, "dead", ""))
	await(t, func() bool { return all.requests.Load() >= maxRequests })
	succeedSoon(t, background(t, 1, putTo(c, "k", "")))
	want(t, all.connections.Load() <= maxRequests+spareBurst+int64(time.Since(began)/time.Second)+1, true)
}

func TestAttemptsAtAPausedNodeDoNotKeepThePlacesOfDeclinedRequests(t *testing.T) {
	t.Parallel()
	var paused traffic
	c := fake(t, paused.of(silent), lacking("dead"))
	c.config.Timeout = 4 * time.Second
	errs := background(t, 200, putTo(c, "dead", ""))
	await(t, func() bool { return paused.requests.Load() >= maxRequests })
	want(t, put(ctx, c), nil)
	want(t, len(errs), 0)
}

func TestAFailedAddressThatRespondsPrecedesASilentOne(t *testing.T) {
	p, now := newPool(&Config{Ordered: true}, []string{"a:1", "b:1"}), time.Now()
	p.addresses[0].failed = now.Add(-time.Second)
	p.addresses[1].failed, p.addresses[1].responded = now, now.Add(time.Hour)
	best, _, _ := p.pick(nil, never)
	want(t, best.endpoint, "b:1")
}

func TestTheLeadingNodeIsFoundByProbesUnlessTheOrderIsFixed(t *testing.T) {
	p := newPool(&Config{Ordered: true}, []string{"a:1", "b:1", "c:1"})
	// serve sends one request, whose result names the leader.
	serve := func(leader string) string {
		a, _, isProbe := p.pick(nil, 4*restTime)
		p.markHealthy(a, time.Now())
		p.noteLeader(a, leader)
		if isProbe {
			return "probe " + a.endpoint
		}
		return a.endpoint
	}
	want(t, serve("3")+", "+serve("3"), "a:1, a:1")
	p.config.Ordered = false
	want(t, serve("3")+", "+serve("3")+", "+serve("")+", "+serve(""), "a:1, probe b:1, probe c:1, c:1")
	// No listed address has the next leader.
	want(t, serve("4")+", "+serve("4")+", "+serve("4")+", "+serve("4"), "c:1, probe b:1, probe a:1, a:1")
	// The leaders spread, and later gather on the same node.
	want(t, serve("2")+", "+serve("0")+", "+serve("0"), "a:1, probe b:1, a:1")
	want(t, serve("2")+", "+serve("")+", "+serve(""), "a:1, probe b:1, b:1")
}

func TestAReleaseNeedsNoPlaceAndAWriteThatReadsKeepsItsDeadline(t *testing.T) {
	var held traffic
	c := fake(t, func(method string, p params) (int, string) {
		if method != "kv.txn" {
			return serving(method, p)
		}
		want(t, durationOf(p["deadline_ms"]) > soon, true)
		return held.of(silent)(method, p)
	})
	lock := must(c.Lock(ctx, "l", time.Hour))
	background(t, 200, func(ctx context.Context) error {
		_, err := c.Txn(ctx, Txn{Then: []Op{OpGet("job"), OpDelete("job")}})
		return err
	})
	await(t, func() bool { return held.requests.Load() >= maxRequests })
	want(t, lock.ReleaseContext(within(t, soon)), nil)
	want(t, held.requests.Load(), int64(maxRequests))
}

func TestALargeRequestIsNotRepeatedWhileItsNodeServes(t *testing.T) {
	t.Parallel()
	var copies, checks atomic.Int64
	n := func(method string, p params) (int, string) {
		if method == "kv.put" {
			copies.Add(1)
			for end := within(t, soon); checks.Load() < 2 && end.Err() == nil; {
				time.Sleep(time.Millisecond)
			}
		} else if copies.Load() > 0 {
			checks.Add(1)
		}
		return serving(method, p)
	}
	c := fake(t, n, n, n)
	c.config.Timeout = 6 * time.Second
	want(t, putTo(c, "k", strings.Repeat("x", largeBody))(ctx), nil)
	want(t, copies.Load(), int64(1))
}

func TestALargeRequestLeavesANodeThatCannotServe(t *testing.T) {
	t.Parallel()
	for _, isSentFirst := range []bool{false, true} {
		for _, fault := range []node{silent, cutOff} {
			var copies atomic.Int64
			isSentFirst, fault := isSentFirst, fault
			c := fake(t, func(method string, p params) (int, string) {
				if method == "kv.put" {
					copies.Add(1)
					return silent(method, p)
				} else if isSentFirst && copies.Load() == 0 {
					return serving(method, p)
				}
				return fault(method, p)
			}, serving)
			c.config.Timeout = 4 * time.Second
			want(t, putTo(c, "k", strings.Repeat("x", largeBody))(ctx), nil)
			want(t, copies.Load() == 1, isSentFirst)
		}
	}
}

func TestTheQueueOfASessionCountsTowardTheTimeout(t *testing.T) {
	t.Parallel()
	c := fake(t, silent)
	c.config.Timeout = time.Second
	session := c.Session("")
	errs := background(t, 60, func(ctx context.Context) error { _, err := session.Get(ctx, "k"); return err })
	await(t, func() bool { return len(errs) == cap(errs) })
	for len(errs) > 0 {
		want(t, <-errs, ErrUnavailable)
	}
}

func TestANodesTimeoutHasARoundTripToArrive(t *testing.T) {
	c := fake(t, func(method string, p params) (int, string) {
		want(t, durationOf(p["deadline_ms"]) < 55*time.Second, true)
		return serving(method, p)
	})
	c.pool.identify(c.pool.addresses[0], "1")
	c.times.start(&groupTime{fakeTime, time.Now()}, 0)
	c.roundTrip.Store(int64(5 * time.Second))
	want(t, put(ctx, c), nil)
}
