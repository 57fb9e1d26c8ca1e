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

// cluster returns a client of the nodes in KV_TEST_ENDPOINTS, and an unused prefix.
func cluster(t *testing.T) (*Client, string) {
	if os.Getenv("KV_TEST_ENDPOINTS") == "" {
		t.Skip("KV_TEST_ENDPOINTS is not set")
	}
	c := must(New(Config{Endpoints: os.Getenv("KV_TEST_ENDPOINTS"), Timeout: time.Minute}))
	t.Cleanup(c.Close)
	return c, randomID() + "/"
}

func TestUpdateCreatesDeletesAndKeepsTTLs(t *testing.T) {
	c, p := cluster(t)
	must(c.Put(ctx, p+"a", "1", TTL(time.Hour)))
	must(c.Put(ctx, p+"b", "1"))
	keys, runs, stop := []string{p + "a", p + "b", p + "c"}, 0, errors.New("stop")
	want(t, c.Update(ctx, keys, func(v map[string]string) error {
		if runs++; runs == 1 {
			must(c.Put(ctx, p+"b", "2"))
		}
		v[p+"a"], v[p+"c"] = v[p+"b"], ""
		delete(v, p+"b")
		return nil
	}), nil)
	want(t, c.Update(ctx, keys, func(v map[string]string) error { v[p+"a"] = "3"; return stop }), stop)
	want(t, c.Update(ctx, keys, func(v map[string]string) error { v[p+"d"] = ""; return nil }), ErrNotApplied)
	a := must(c.Get(ctx, p+"a"))
	want(t, fmt.Sprintln(runs, a.Value, a.TTL > 0, must(c.Count(ctx, p))), "2 2 true 2\n")
	must(c.Get(ctx, p+"c"))
}

func TestChangeKeepsALifetimeUnlessItDropsOrReplacesIt(t *testing.T) {
	c, p := cluster(t)
	for _, change := range []func(...Option){
		func(options ...Option) { must(c.Incr(ctx, p, 1, options...)) },
		func(options ...Option) { must(c.CAS(ctx, p, "0", "1", options...)) },
	} {
		for hours, options := range [][]Option{{DropTTL()}, nil, {TTL(2 * time.Hour)}} {
			must(c.Put(ctx, p, "0", TTL(time.Hour)))
			change(options...)
			want(t, must(c.Get(ctx, p)).TTL.Round(time.Hour), time.Duration(hours)*time.Hour)
		}
	}
}

func TestUpdateOfALockIsFenced(t *testing.T) {
	c, p := cluster(t)
	lock, add := must(c.Lock(ctx, p, time.Hour)), func(v map[string]string) error { v[p] += "x"; return nil }
	fence := c.Fence(p, lock.Token())
	want(t, lock.Update(ctx, []string{p}, add), nil)
	want(t, fence.Update(ctx, []string{p}, add), nil)
	want(t, c.Call(ctx, "lock.revoke", params{"name": p, "token": lock.Token()}, nil), nil)
	want(t, fence.Update(ctx, []string{p}, add), ErrFenced)
	want(t, lock.Update(ctx, []string{p}, add), ErrFenced)
	want(t, lock.Reason(), ErrFenced)
	want(t, must(c.Get(ctx, p)).Value, "xx")
}

func TestUpdatesOfAHotKeyTakeTurns(t *testing.T) {
	c, p := cluster(t)
	var runs atomic.Int64
	parallel(200, func(int) {
		want(t, c.Update(ctx, []string{p}, func(v map[string]string) error { runs.Add(1); v[p] += "x"; return nil }), nil)
	})
	want(t, len(must(c.Get(ctx, p)).Value), 200)
	want(t, runs.Load() <= 600, true)
	c.hotKeys.Range(func(name, _ any) bool { t.Error("still hot:", name); return true })
}

func TestLimitCountAndDeletePrefixSpanPages(t *testing.T) {
	c, p := cluster(t)
	p = "{" + p + "}"
	parallel(102, func(i int) {
		var ops []Op
		for j := 0; j < 100; j++ {
			ops = append(ops, OpPut(fmt.Sprint(p, 100*i+j), "v"))
		}
		must(c.Txn(ctx, Txn{Then: ops}))
	})
	count := 0
	want(t, c.Range(ctx, p, func(item Item) error { count += 1 + len(item.Value); return nil }, Limit(10050), KeysOnly()), nil)
	want(t, count, 10050)
	want(t, c.Range(ctx, p, nil, Limit(0)), ErrNotApplied)
	_, err := c.DeletePrefix(ctx, "")
	want(t, err, ErrNotApplied)
	want(t, must(c.Count(ctx, p)), int64(10200))
	session := c.Session("")
	want(t, must(session.DeletePrefix(ctx, p)), int64(10200))
	want(t, must(session.Count(ctx, p)), int64(0))
}

func TestCallKeepsBytesAndReportsMistakes(t *testing.T) {
	c, p := cluster(t)
	want(t, c.Call(ctx, "kv.txn", params{"then": [][]any{{"put", p + "\xff", []byte{0, 200}}}}, nil), nil)
	var r struct{ Value Bytes }
	want(t, c.Call(ctx, "kv.getset", params{"key": []byte(p + "\xff"), "value": ""}, &r), nil)
	want(t, string(r.Value), "\x00\xc8")
	want(t, c.Call(ctx, "lock.acquire", params{"name": p, "owner": "me", "wait_ms": 1e7}, nil), nil)
	want(t, c.Call(ctx, "kv.put", params{"key": p, "value": ""}, r), ErrNotApplied)
	want(t, c.Call(ctx, "kv.del", params{"key": p, "idem": nil}, nil), ErrNotApplied)
	want(t, c.Call(ctx, "kv.delrange", params{"prefix": nil}, nil), ErrNotApplied)
	want(t, c.Call(ctx, "no such/method", nil, nil), ErrNotApplied)
	want(t, c.Call(ctx, "kv.put", params{"key": func() {}}, nil), ErrNotApplied)
	want(t, c.Call(ctx, "kv.put", params{"key": p, "value": strings.Repeat("x", 20<<20)}, nil), ErrTooLarge)
}

func TestFenceFromEnvNeedsAllLocks(t *testing.T) {
	c, p := cluster(t)
	outer, inner := must(c.Lock(ctx, p+"outer", time.Hour)), must(c.Semaphore(ctx, p+"in:ner", 2, time.Hour))
	defer outer.Release()
	defer inner.Release()
	t.Setenv("KVCTL_FENCE", fmt.Sprintf("%sin:ner:%d,1", p, inner.Token()))
	t.Setenv("KVCTL_OUTER_FENCES", fmt.Sprintf("%d:%x", outer.Token(), p+"outer"))
	fence := must(c.FenceFromEnv())
	want(t, fence.Put(ctx, p, "1"), nil)
	want(t, must(fence.Txn(ctx, []Compare{Exists(p, false)}, OpDelete(p))).Succeeded, false)
	want(t, c.Call(ctx, "lock.revoke", params{"name": p + "outer", "token": outer.Token()}, nil), nil)
	_, err := fence.Txn(ctx, []Compare{Exists(p, true)}, OpDelete(p))
	want(t, err, ErrFenced)
	t.Setenv("KVCTL_FENCE", "")
	_, err = c.FenceFromEnv()
	want(t, err != nil, true)
}

func TestManyWatchesAndWritersLeaveNoGoroutine(t *testing.T) {
	c, p := cluster(t)
	count, before := 100, runtime.NumGoroutine()
	if os.Getenv("KV_TEST_LONG") != "" {
		count = 1000
	}
	watches := make([]*Watch, count)
	parallel(count, func(i int) { watches[i] = must(c.Watch(ctx, fmt.Sprint(p, i), "")) })
	parallel(2*count, func(i int) {
		if i >= count {
			must(c.Incr(ctx, fmt.Sprint(p, i-count), 1))
			return
		}
		want(t, must(watches[i].Next(ctx)).Value, "1")
		_, err := watches[i].Next(within(t, 100*time.Millisecond))
		want(t, err, context.DeadlineExceeded)
	})
	for end := within(t, time.Minute); runtime.NumGoroutine() > before; time.Sleep(10 * time.Millisecond) {
		must(0, end.Err())
	}
}

func TestObserveReportsEachChangeOnce(t *testing.T) {
	c, p := cluster(t)
	var leader *Lock
	var seen []any
	stop := errors.New("stop")
	want(t, c.Observe(within(t, time.Minute), p, func(value string, token int64) (err error) {
		if seen = append(seen, value, token); leader == nil {
			leader, err = c.Campaign(ctx, p, "ann", time.Hour)
			return err
		} else if token != 0 {
			return leader.Release()
		}
		return stop
	}), stop)
	want(t, fmt.Sprintln(seen...), fmt.Sprintln("", 0, "ann", leader.Token(), "", 0))
}
