package kvd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type keyRequest func(ctx context.Context, c *Client, key string) error

func errorOnly[T any](_ T, err error) error { return err }

func txnOf(txn func(key string) Txn) keyRequest {
	return func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Txn(ctx, txn(key))) }
}

func getWith(option Option) keyRequest {
	return func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Get(ctx, key, option)) }
}

func says(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("got %v, want %s in it", err, part)
		}
	}
}

var fencedRequests = map[string]keyRequest{
	"quorum": getWith(Quorum()),
	"stale":  getWith(Stale(0)),
	"fill":   getWith(func(p params) { p["fill_ms"] = 1000 }),
	"watch":  func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Watch(ctx, key, "")) },
	"next": func(ctx context.Context, c *Client, key string) error {
		outside, err := c.Watch(context.Background(), key, "")
		if err != nil { // KVCTL_FENCE encloses it too.
			return err
		}
		must(c.Unfenced().Put(context.Background(), key, "0"))
		return errorOnly(outside.Next(ctx))
	},
	"follow": func(ctx context.Context, c *Client, key string) error {
		if err := c.Follow(ctx, key, func(map[string]string) error { return os.ErrClosed }); err != os.ErrClosed {
			return err
		}
		return nil
	},
	"session read": func(ctx context.Context, c *Client, key string) error {
		return errorOnly(c.Session("").Count(ctx, key))
	},
	"lease": func(ctx context.Context, c *Client, key string) error {
		lease := must(c.Lease(context.Background(), key, time.Hour))
		defer lease.Release()
		err := errorOnly(lease.Put(ctx, key, "1"))
		must(0, lease.Err())
		return err
	},
	"get":    func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Get(ctx, key)) },
	"put":    func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Put(ctx, key, "1")) },
	"delete": func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Delete(ctx, key)) },
	"cas":    func(ctx context.Context, c *Client, key string) error { return errorOnly(c.CAS(ctx, key, "0", "1")) },
	"incr":   func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Incr(ctx, key, 1)) },
	"count":  func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Count(ctx, key)) },
	"prefix": func(ctx context.Context, c *Client, key string) error { return errorOnly(c.DeletePrefix(ctx, key)) },
	"session": func(ctx context.Context, c *Client, key string) error {
		return errorOnly(c.Session("").Put(ctx, key, "1"))
	},
	"txn":     txnOf(func(key string) Txn { return Txn{Then: []Op{OpPut(key, "1")}} }),
	"compare": txnOf(func(key string) Txn { return Txn{If: []Compare{Exists(key, true)}} }),
	"ranges":  txnOf(func(key string) Txn { return Txn{Then: []Op{OpRange(key, key+"~")}} }),
	"mixed":   txnOf(func(key string) Txn { return Txn{Then: []Op{OpRange("{far}a", "{far}b"), OpGet(key)}} }),
	"range": func(ctx context.Context, c *Client, key string) error {
		return c.Range(ctx, key, func(Item) error { return nil })
	},
	"snapshot": func(ctx context.Context, c *Client, key string) error {
		_, _, err := c.Snapshot(ctx, key)
		return err
	},
	"update": func(ctx context.Context, c *Client, key string) error {
		return c.Update(ctx, []string{key}, func(map[string]string) error { return nil })
	},
	"call": func(ctx context.Context, c *Client, key string) error {
		return c.Call(ctx, "kv.getset", params{"key": key, "value": "1"}, nil)
	},
	"client": func(ctx context.Context, _ *Client, key string) error {
		other := must(New(Config{Endpoints: os.Getenv("KV_TEST_ENDPOINTS"), Timeout: time.Minute}))
		defer other.Close()
		return errorOnly(other.Put(ctx, key, "1"))
	},
}

// takeOver ends a hold without its client's knowledge, and shows the successor's token to all groups.
func takeOver(c *Client, lock *Lock) {
	must(0, c.Call(ctx, "lock.revoke", params{"name": lock.name, "token": lock.Token()}, nil))
	successor := must(c.Lock(ctx, lock.name, time.Hour))
	must(c.Count(successor.Context(), "none"))
	must(0, successor.Release())
}

func TestContextOfAFormerHolderIsRefused(t *testing.T) {
	c, p := cluster(t)
	c.config.Logger = make(lines)
	must(c.Put(ctx, p, "0"))
	for name, request := range fencedRequests {
		for lost := 0; lost < 2; lost++ {
			outer := must(c.Lock(ctx, p+"outer", time.Hour))
			inner := must(c.Campaign(outer.Context(), p+"inner", "me", time.Hour))
			derived, cancel := context.WithTimeout(inner.Context(), time.Hour)
			locks := []*Lock{outer, inner}
			takeOver(c, locks[lost])
			t.Run(name, func(t *testing.T) {
				err := request(derived, c, p)
				want(t, err, ErrFenced)
				says(t, err, fmt.Sprintf("%q", locks[lost].name))
				want(t, derived.Err(), context.Canceled)
				want(t, locks[1-lost].Put(derived, p, "1"), ErrFenced)
				want(t, locks[1-lost].Release(), nil)
				want(t, locks[lost].Release(), ErrLockLost)
			})
			cancel()
		}
	}
	want(t, must(c.Get(ctx, p)).Value, "0")
}

func TestEachRequestShutsOutTheFormerHoldersOfAllLocks(t *testing.T) {
	c, p := cluster(t)
	for name, request := range fencedRequests {
		var former []held
		for _, lockName := range []string{p + "outer", p + "inner"} {
			lock := must(c.Lock(ctx, lockName, time.Hour))
			must(c.Put(lock.Context(), p+name, "0"))
			former = append(former, lock.held())
			must(0, lock.Release())
		}
		outer := must(c.Lock(ctx, p+"outer", time.Hour))
		inner := must(c.Lock(outer.Context(), p+"inner", time.Hour))
		t.Run(name, func(t *testing.T) {
			want(t, request(inner.Context(), c, p+name), nil)
			for _, fence := range former {
				want(t, c.Call(ctx, "kv.put", params{"key": p + name, "value": "", "fence": fence}, nil), ErrFenced)
			}
		})
		must(0, inner.Release())
		must(0, outer.Release())
	}
}

// carried returns the options fence and under of a put to a fake node.
func carried(t *testing.T, ctx context.Context) string {
	seen := make(chan string, 1)
	want(t, put(ctx, fake(t, func(_ string, p params) (int, string) {
		seen <- fmt.Sprint(p["fence"] != nil, p["under"] != nil)
		return 200, "{}"
	})), nil)
	return <-seen
}

func TestOnlyHeldLocksOfTheSameClusterAreCarried(t *testing.T) {
	c := fake(t, serving)
	outer := must(c.Lock(ctx, "outer", time.Hour))
	inner := must(c.Lock(outer.Context(), "inner", time.Hour))
	lease := must(c.Lease(inner.Context(), "lease", time.Hour))
	defer lease.Release()
	want(t, carried(t, lease.Context()), "false false")
	want(t, carried(t, inner.Context()), "true true")
	must(0, outer.Release())
	want(t, carried(t, inner.Context()), "true false")
	must(0, inner.Release())
	want(t, put(inner.Context(), c), ErrFenced)
	want(t, put(inner.Context(), c), context.Canceled)

	other, p := cluster(t)
	foreign := must(other.Semaphore(ctx, p, 2, time.Hour))
	defer foreign.Release()
	want(t, carried(t, foreign.Context()), "false false")
}

func TestSeventeenLocksCanBeNested(t *testing.T) {
	c, p := cluster(t)
	nested := ctx
	for i := 1; i <= 18; i++ {
		want(t, errorOnly(c.Put(nested, p, "")), nil)
		lock := must(c.Semaphore(nested, fmt.Sprint(p, i), 2, time.Hour))
		defer lock.Release()
		nested = lock.Context()
	}
	want(t, errorOnly(c.Put(nested, p, "")), ErrTooLarge)
}

func TestEmptyFenceIsNotReplaced(t *testing.T) {
	c, p := cluster(t)
	lock := must(c.Lock(ctx, p, time.Hour))
	defer lock.Release()
	for _, name := range []string{"fence", "under"} {
		want(t, c.Call(lock.Context(), "kv.put", params{"key": p, "value": "", name: nil}, nil), ErrNotApplied)
	}
	want(t, c.Fence("", 0).Put(lock.Context(), p, ""), ErrNotApplied)
}

func TestLocksOfKvctlEncloseTheProgram(t *testing.T) {
	c, p := cluster(t)
	outer, inner := must(c.Lock(ctx, p+"outer", time.Hour)), must(c.Lock(ctx, p+"in:ner", time.Hour))
	defer outer.Release()
	defer inner.Release()
	takeOver(c, outer)
	t.Setenv("KVCTL_FENCE", fmt.Sprintf("%s:%d", inner.name, inner.Token()))
	must(c.Put(ctx, p, "1"))
	t.Setenv("KVCTL_OUTER_FENCES", fmt.Sprintf("%d:%x", outer.Token(), outer.name))
	for name, request := range fencedRequests {
		t.Run(name, func(t *testing.T) {
			err := request(ctx, c, p)
			want(t, err, ErrFenced)
			says(t, err, fmt.Sprintf("%q", outer.name), "KVCTL_FENCE")
			want(t, strings.Contains(fmt.Sprint(err), "acquire"), false)
		})
	}
	for _, row := range [][2]string{{"a", ""}, {"a:0", ""}, {"a:1x", ""}, {":1", ""}, {"a:1", "1:6"}, {"a:1", "a"}} {
		t.Setenv("KVCTL_FENCE", row[0])
		t.Setenv("KVCTL_OUTER_FENCES", row[1])
		want(t, put(ctx, fake(t, serving)), ErrNotApplied)
	}
	t.Setenv("KVCTL_FENCE", "")
	want(t, carried(t, ctx), "false false")
}

func TestAReadWithinLocksIsOneRequest(t *testing.T) {
	var count atomic.Int64
	c := fake(t, granting(func(_ string, p params) (int, string) {
		count.Add(1)
		want(t, fmt.Sprint(p["fence"], p["under"], p["idem"]), "[inner 2] [[outer 1]] <nil>")
		return 200, `{"found":true,"succeeded":true,"results":[{},{}]}`
	}))
	inner := must(c.Lock(must(c.Lock(ctx, "outer", time.Hour)).Context(), "inner", time.Hour))
	for _, name := range []string{"get", "stale", "count", "range", "snapshot", "mixed", "watch", "follow"} {
		want(t, fencedRequests[name](inner.Context(), c, "k"), nil)
		want(t, fmt.Sprint(name, count.Swap(0)), name+"1")
	}
}

// granting grants each lock with a new token. It passes on the requests on keys, and the waits for "busy".
func granting(others node) node {
	var token atomic.Int64
	return func(method string, p params) (int, string) {
		switch {
		case p["name"] == "busy" && method != "lock.release":
			return others(method, p)
		case p["ttl_ms"] != nil && p["owner"] != nil:
			return 200, fmt.Sprintf(`{"acquired":true,"token":%d}`, token.Add(1))
		case p["name"] != nil:
			return 200, "{}"
		}
		return others(method, p)
	}
}

var waitingCalls = map[string]func(context.Context, *Client) error{
	"get":     func(ctx context.Context, c *Client) error { return errorOnly(c.Get(ctx, "k")) },
	"lock":    func(ctx context.Context, c *Client) error { return errorOnly(c.Lock(ctx, "busy", time.Hour)) },
	"lease":   func(ctx context.Context, c *Client) error { return errorOnly(c.Lease(ctx, "busy", time.Hour)) },
	"leader":  func(ctx context.Context, c *Client) error { return errorOnly(c.Leader(ctx, "busy")) },
	"observe": func(ctx context.Context, c *Client) error { return c.Observe(ctx, "busy", nil) },
	"follow": func(ctx context.Context, c *Client) error {
		return c.Follow(ctx, "k", func(map[string]string) error { return nil })
	},
	"next": func(locked context.Context, c *Client) error {
		return errorOnly(must(c.Watch(ctx, "k", "")).Next(locked))
	},
	"watch": func(locked context.Context, c *Client) error {
		return errorOnly(must(c.Watch(locked, "k", "")).Next(ctx))
	},
}

func TestEveryWaitEndsWithAnOuterLock(t *testing.T) {
	for name, wait := range waitingCalls {
		var outer atomic.Pointer[Lock]
		c := fake(t, granting(func(method string, p params) (int, string) {
			if p["wait_ms"] == 0.0 || method == "kv.range" {
				return 200, "{}"
			}
			outer.Load().end(ErrExpired)
			return 0, ""
		}))
		outer.Store(must(c.Lock(ctx, "outer", time.Hour)))
		inner := must(c.Lock(outer.Load().Context(), "inner", time.Hour))
		t.Run(name, func(t *testing.T) {
			ended := make(chan error, 1)
			go func(wait func(context.Context, *Client) error) { ended <- wait(inner.Context(), c) }(wait)
			select {
			case err := <-ended:
				want(t, err, ErrFenced)
				says(t, err, `"outer"`)
			case <-within(t, 10*time.Second).Done():
				t.Fatal("it still waits")
			}
			want(t, inner.ReleaseContext(inner.Context()), nil)
		})
	}
}

func TestOnlyTheStartOfAStreamHasTokens(t *testing.T) {
	var tokens atomic.Int64
	c := fake(t, granting(func(_ string, p params) (int, string) {
		if p["fence"] != nil {
			tokens.Add(1)
		}
		return 200, `{"events":[{"type":"put"},{"type":"put"}]}`
	}))
	lock := must(c.Lock(ctx, "l", time.Hour))
	w := must(c.Watch(lock.Context(), "k", ""))
	for i := 0; i < 5; i++ {
		must(w.Next(lock.Context()))
	}
	want(t, tokens.Load(), int64(1))
	must(0, lock.Release())
	want(t, errorOnly(w.Next(ctx)), ErrFenced) // Although an event has arrived.
}

type valueKey string

func TestContextsOfALockKeepValues(t *testing.T) {
	c := fake(t, granting(serving))
	wait, cancel := context.WithTimeout(context.WithValue(ctx, valueKey("a"), 1), time.Hour)
	lock, other := must(c.Lock(wait, "l", time.Hour)), must(c.Lock(ctx, "other", time.Hour))
	cancel()
	_, hasDeadline := lock.Context().Deadline()
	want(t, fmt.Sprint(lock.Context().Value(valueKey("a")), hasDeadline, lock.Context().Err()), "1 false <nil>")

	bound, unbind := lock.Bind(context.WithValue(other.Context(), valueKey("b"), 2))
	defer unbind()
	want(t, fmt.Sprint(bound.Value(valueKey("a")), bound.Value(valueKey("b"))), "1 2")
	want(t, carried(t, bound), "true true")
	must(0, other.Release())
	want(t, bound.Err(), context.Canceled)
	want(t, put(bound, c), ErrFenced)

	bound, unbind = lock.Bind(within(t, time.Hour))
	defer unbind()
	must(0, lock.Release())
	late, unbindLate := lock.Bind(ctx)
	defer unbindLate()
	want(t, [2]error{bound.Err(), late.Err()}, [2]error{context.Canceled, context.Canceled})
	want(t, put(bound, c), ErrFenced)
}

func TestALongHeldLockKeepsNothingPerCall(t *testing.T) {
	c := fake(t, granting(serving))
	lock := must(c.Lock(ctx, "l", time.Hour))
	defer lock.Release()
	before, parent := runtime.NumGoroutine(), within(t, time.Hour)
	var unbinds []context.CancelFunc
	for i := 0; i < 1000; i++ {
		_, unbind := lock.Bind(parent)
		unbinds = append(unbinds, unbind)
	}
	want(t, runtime.NumGoroutine() < before+100, true)
	for _, unbind := range unbinds {
		unbind()
	}
	must(0, must(c.Lock(lock.Context(), "inner", time.Hour)).Release())
	want(t, [2]int{len(lock.contexts), len(c.holds.held)}, [2]int{1, 1})
}

func TestAcquireDeclaresItsEnclosingLocks(t *testing.T) {
	declared, grant := make(chan string, 10), granting(serving)
	c := fake(t, func(method string, p params) (int, string) {
		if p["ttl_ms"] != nil {
			under, _ := p["under"].([]any)
			declared <- fmt.Sprint(under)
		}
		if strings.Contains(fmt.Sprint(p["under"]), "z") {
			return refuse(403, "DENIED", "")
		}
		return grant(method, p)
	})
	t.Setenv("KVCTL_UNDER", "9:61,x,8:62")
	outer := must(c.Lock(ctx, "outer", time.Hour))
	want(t, <-declared, "[[a 9]]")
	must(c.Semaphore(outer.Context(), "s", 2, time.Hour))
	must(c.Campaign(outer.Context(), "e", "", time.Hour))
	must(c.Lease(outer.Context(), "r", time.Hour))
	must(0, c.Call(outer.Context(), "lock.acquire", params{"name": "c", "owner": "me", "ttl_ms": 1}, nil))
	for i := 0; i < 4; i++ {
		want(t, <-declared, "[[outer 1] [a 9]]")
	}
	apart := must(c.Unfenced().Lock(outer.Context(), "apart", time.Hour))
	want(t, <-declared, "[]")
	want(t, carried(t, apart.Context()), "true false")

	t.Setenv("KVCTL_UNDER", "9:7a") // A lock of another user.
	must(c.Lock(ctx, "l", time.Hour))
	want(t, <-declared+<-declared, "[[z 9]][]")
	t.Setenv("KVCTL_UNDER", "1:61,2:61,3:61,4:61,5:61,6:61,7:61,8:61,9:61,10:61,11:61,12:61,13:61,14:61,15:61,16:61")
	must(c.Lock(outer.Context(), "l", time.Hour))
	want(t, strings.HasSuffix(<-declared, "[a 15]]"), true)
}

func TestOneOfTwoOppositeNestingsIsAVictim(t *testing.T) {
	t.Parallel()
	c, p := cluster(t)
	locks := []*Lock{must(c.Lock(ctx, p+"a", time.Hour)), must(c.Semaphore(ctx, p+"b", 1, time.Hour))}
	var victims atomic.Int64
	parallel(2, func(i int) {
		defer locks[i].Release()
		wait, cancel := context.WithTimeout(locks[i].Context(), 30*time.Second)
		defer cancel()
		inner, err := c.Lock(wait, locks[1-i].name, time.Hour)
		if err == nil {
			must(0, inner.Release())
			return
		}
		victims.Add(1)
		want(t, errors.Is(err, ErrDeadlock) && errors.Is(err, ErrNotApplied), true)
		says(t, err, locks[0].name, locks[1].name)
	})
	want(t, victims.Load(), int64(1))
}
