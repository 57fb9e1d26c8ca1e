package kvd

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"
)

type keyRequest func(ctx context.Context, c *Client, key string) error

func errorOnly[T any](_ T, err error) error { return err }

func txnOf(txn func(key string) Txn) keyRequest {
	return func(ctx context.Context, c *Client, key string) error { return errorOnly(c.Txn(ctx, txn(key))) }
}

var fencedRequests = map[string]keyRequest{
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

func wantAllFenced(t *testing.T, ctx context.Context, c *Client, key string) {
	t.Helper()
	must(c.Unfenced().Put(ctx, key, "0"))
	for name, request := range fencedRequests {
		t.Run(name, func(t *testing.T) { want(t, request(ctx, c, key), ErrFenced) })
	}
	want(t, must(c.Get(ctx, key, Quorum())).Value, "0")
	must(c.Count(ctx, key, Stale(0)))
	must(c.Session("").Count(ctx, key))
	must(c.Watch(ctx, key, ""))
	want(t, c.Follow(ctx, key, func(map[string]string) error { return os.ErrClosed }), os.ErrClosed)
}

func TestContextOfAFormerHolderIsRefused(t *testing.T) {
	for lost := 0; lost < 2; lost++ {
		c, p := cluster(t)
		outer := must(c.Lock(ctx, p+"outer", time.Hour))
		inner := must(c.Campaign(outer.Context(), p+"inner", "me", time.Hour))
		derived, cancel := context.WithTimeout(inner.Context(), time.Hour)
		locks := []*Lock{outer, inner}
		takeOver(c, locks[lost])
		wantAllFenced(t, derived, c, p)
		want(t, locks[1-lost].Put(derived, p, "1"), ErrFenced)
		want(t, locks[1-lost].Err(), nil)
		cancel()
		must(0, inner.Release())
		must(0, outer.Release())
	}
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
	wantAllFenced(t, ctx, c, p)
	for _, row := range [][2]string{{"a", ""}, {"a:0", ""}, {"a:1x", ""}, {":1", ""}, {"a:1", "1:6"}, {"a:1", "a"}} {
		t.Setenv("KVCTL_FENCE", row[0])
		t.Setenv("KVCTL_OUTER_FENCES", row[1])
		want(t, put(ctx, fake(t, serving)), ErrNotApplied)
	}
	t.Setenv("KVCTL_FENCE", "")
	want(t, carried(t, ctx), "false false")
}
