package kvd

import (
	"fmt"
	"sync"
	"testing"
)

// withSessions returns a client that has made the writes which use no session.
func withSessions(t *testing.T, n node) *Client {
	c := fake(t, func(method string, p params) (int, string) {
		if p.firstKey() != "early" {
			return n(method, p)
		}
		want(t, p["session"], nil)
		return 200, "{}"
	})
	for i := 0; i < writesBeforeSessions; i++ {
		must(c.Put(ctx, "early", ""))
	}
	return c
}

func TestRetryKeepsItsNumberAndAFailedWriteUsesOneUp(t *testing.T) {
	var numbers []any
	sessions := map[any]bool{}
	c := withSessions(t, func(_ string, p params) (int, string) {
		numbers, sessions[p["session"]] = append(numbers, p["seq"]), true
		want(t, fmt.Sprint(p["ack_all"], p["idem"], p["stamp"] != nil), "true <nil> true")
		switch len(numbers) {
		case 1:
			return 504, `{"error":"UNKNOWN","message":"","outcome":"unknown"}`
		case 3:
			return refuse(400, "BAD_REQUEST", "")
		}
		return 200, "{}"
	})
	want(t, put(ctx, c), nil)
	want(t, put(ctx, c), ErrNotApplied)
	want(t, put(ctx, c), nil)
	want(t, fmt.Sprint(numbers, len(sessions)), "[1 1 2 3] 1")
}

func TestWritesThatNoSessionFitsHaveIdempotencyKeys(t *testing.T) {
	c := withSessions(t, func(method string, p params) (int, string) {
		want(t, fmt.Sprintln(method, p["session"], p["idem"] != nil), method+" <nil> true\n")
		return 200, "{}"
	})
	must(c.Put(ctx, "k", "v", Idem("i")))
	want(t, c.Call(ctx, "kv.put", params{"key": "k", "idem_ttl_ms": 1000}, nil), nil)
	want(t, c.Call(ctx, "kv.put", params{"key": "k", "stamp": 1}, nil), nil)
	want(t, c.Call(ctx, "kv.add", params{"prefix": "k"}, nil), nil)
}

func TestOpenWritesHaveDifferentSessionsUpToALimit(t *testing.T) {
	all, q := writers{writes: writesBeforeSessions}, &request{method: "kv.put"}
	ids := map[int64]bool{}
	var last *writer
	for i := 0; i < maxWriters; i++ {
		last = all.take(q)
		ids[last.id] = true
	}
	want(t, len(ids), maxWriters)
	want(t, all.take(q) == nil, true)
	all.giveBack(last)
	want(t, all.take(q), last)
}

func TestClusterCountsEachWriteOfTheSessionsOnce(t *testing.T) {
	c, p := cluster(t)
	var seen sync.Map
	parallel(2*maxWriters, func(i int) {
		for n := 0; n < 4; n++ {
			key := fmt.Sprint(p, (i+n)%16)
			_, isDuplicate := seen.LoadOrStore(fmt.Sprintln(key, must(c.Incr(ctx, key, 1))), true)
			want(t, isDuplicate, false)
		}
	})
	want(t, must(c.Get(ctx, p+"0")).Value, fmt.Sprint(2*maxWriters*4/16))
	want(t, c.writers.created > 0, true)
}

func TestClusterCorrectsTheStampOfASession(t *testing.T) {
	c, p := cluster(t)
	for i := 0; i <= writesBeforeSessions; i++ {
		must(c.Incr(ctx, p, 1))
	}
	c.times.latest.ms -= 2 * stampWindow.Milliseconds()
	c.times.stampMin = 0
	want(t, must(c.Incr(ctx, p, 1)), int64(writesBeforeSessions+2))
	want(t, c.writers.idle[0].seq, int64(2))
	want(t, len(c.times.bySlot) > 0, true)
}

func TestTransactionHasASessionWithoutAckAllAndKeepsItsNumber(t *testing.T) {
	var numbers []any
	sessions := map[any]bool{}
	c := withSessions(t, func(method string, p params) (int, string) {
		numbers, sessions[p["session"]] = append(numbers, p["seq"]), true
		want(t, fmt.Sprintln(method, p["session"] != nil, p["ack_all"], p["idem"]), "kv.txn true <nil> <nil>\n")
		if len(numbers) == 1 {
			return 504, `{"error":"UNKNOWN","message":"","outcome":"unknown"}`
		}
		return 200, "{}"
	})
	for i := 0; i < 2; i++ {
		want(t, c.Call(ctx, "kv.txn", params{"then": [][]string{{"put", "k", "v"}}}, nil), nil)
	}
	want(t, fmt.Sprint(numbers, len(sessions)), "[1 1 2] 1")
}
