// The driver executes the commands of the scenarios with the Go client.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kvd"
)

var (
	ctx         = context.Background()
	kv          *kvd.Client
	held, names sync.Map // A *kvd.Lock, *kvd.Lease or *kvd.Fence, and the name of its lock.
	jobs        = map[string]job{}
	copies      = map[string]*history{}
	bank        job
	observed    atomic.Value
	prefix      string
	watch       *kvd.Watch
	counted     struct {
		stop  chan struct{}
		group sync.WaitGroup
		sync.Mutex
		sums []int64
		err  error
	}
	reasons = map[error]string{kvd.ErrConflict: "conflict", kvd.ErrTooLarge: "too-large", kvd.ErrLocked: "locked",
		kvd.ErrFenced: "fenced", kvd.ErrUnavailable: "unavailable", kvd.ErrDenied: "denied"}
)

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func seconds(text string) time.Duration {
	d, _ := time.ParseDuration(text + "s")
	return d
}

func ok[T any](_ T, err error) (any, error) { return "ok", err }

func keep[T any](a []string) func(T, error) (any, error) {
	return func(holder T, err error) (any, error) {
		if err == nil {
			held.Store(a[0], holder)
			names.Store(a[0], a[1])
		}
		return "ok", err
	}
}

type job struct {
	cancel func()
	answer chan string
}

func start(run func(context.Context, *kvd.Client) string) job {
	ctx, cancel := context.WithCancel(ctx)
	j := job{cancel, make(chan string, 1)}
	go func(kv *kvd.Client) { j.answer <- run(ctx, kv) }(kv)
	return j
}

func (j job) stop() string {
	j.cancel()
	return <-j.answer
}

func update(ctx context.Context, count int, keys []string) error {
	return parallel(count, func() error {
		return kv.Update(ctx, keys, func(values map[string]string) error {
			for _, key := range keys {
				values[key] = fmt.Sprint(number(values[key]) + 1)
			}
			return nil
		})
	})
}

func parallel(count int, run func() error) (err error) {
	errs := make(chan error, count)
	for i := 0; i < count; i++ {
		go func() { errs <- run() }()
	}
	for i := 0; i < count && err == nil; i++ {
		err = <-errs
	}
	return err
}

func keys(ctx context.Context, command string, a []string) (any, error) {
	switch command {
	case "get":
		options := map[string][]kvd.Option{"quorum": {kvd.Quorum()}, "stale": {kvd.Stale(0)}}[a[1]]
		item, err := kv.Get(ctx, a[0], options...)
		return item.Value, err
	case "item":
		item, err := kv.Get(ctx, a[0])
		if item.Leased {
			return item.Value + " leased", err
		} else if item.TTL > 0 {
			return item.Value + " ttl", err
		}
		return item.Value + " plain", err
	case "put":
		return ok(kv.Put(ctx, a[0], a[1]))
	case "put-if":
		return ok(kv.Put(ctx, a[0], a[1], kvd.IfRev(number(a[2]))))
	case "put-ttl":
		// For 0, this is the mistake of passing 60 without a unit.
		_, err := kv.Put(ctx, a[0], a[1], kvd.TTL(seconds(a[2])+60))
		if errors.Is(err, kvd.ErrNotApplied) {
			return "invalid", nil
		}
		return "ok", err
	case "put-big":
		return ok(kv.Put(ctx, a[0], strings.Repeat("x", 1<<20+1)))
	case "put-size":
		return ok(kv.Put(ctx, a[0], strings.Repeat("x", int(number(a[1])))))
	case "size":
		item, err := kv.Get(ctx, a[0])
		return len(item.Value), err
	case "flood": // It starts gets, and ignores their results.
		for i := number(a[1]); i > 0; i-- {
			go kv.Get(ctx, a[0])
		}
		return "ok", nil
	case "cas":
		return kv.CAS(ctx, a[0], a[1], a[2])
	case "incr":
		return kv.Incr(ctx, a[0], number(a[1]))
	case "delete":
		return kv.Delete(ctx, a[0])
	case "update":
		return "ok", update(ctx, int(number(a[0])), a[1:len(a)-1])
	case "burst":
		return "ok", parallel(int(number(a[1])), func() error { _, err := kv.Incr(ctx, a[0], 1); return err })
	case "call":
		var parameters map[string]any
		var result map[string]json.RawMessage
		err := json.Unmarshal([]byte(a[1]), &parameters)
		if err == nil {
			err = kv.Call(ctx, a[0], parameters, &result)
		}
		return strings.Trim(string(result[a[2]]), `"`), err
	case "bytes":
		return anyBytes(a[0])
	case "session":
		session := kv.Session("")
		if _, err := session.Put(ctx, a[0], a[1]); err != nil || session.Token() == "" {
			return "no token", err
		}
		item, err := kv.Session(session.Token()).Get(ctx, a[0])
		return item.Value, err
	case "pop":
		r, err := kv.Txn(ctx, kvd.Txn{Then: []kvd.Op{kvd.OpGet(a[0]), kvd.OpDelete(a[0])}})
		if err != nil {
			return nil, err
		}
		return len(r.Results[0].Value), err
	case "transfer":
		n := number(a[2])
		r, err := kv.Txn(ctx, kvd.Txn{If: []kvd.Compare{kvd.Number(a[0], ">=", n)},
			Then: []kvd.Op{kvd.OpIncr(a[0], -n), kvd.OpIncr(a[1], n)}, Else: []kvd.Op{kvd.OpGet(a[0])}})
		if err != nil {
			return nil, err
		} else if r.Succeeded {
			return fmt.Sprint(true, r.Results[0].Number, r.Results[1].Number), err
		}
		return "false " + r.Results[0].Value, err
	}
	return ranges(ctx, command, a)
}

func anyBytes(prefix string) (any, error) {
	all := make([]byte, 1<<20)
	for i := range all {
		all[i] = byte(i)
	}
	for _, value := range []string{"", "é<\x00\n", string(all)} {
		if _, err := kv.Put(ctx, prefix+"\x00\xff\"", value); err != nil {
			return nil, err
		}
		items, _, err := kv.Snapshot(ctx, prefix)
		if err != nil {
			return nil, err
		}
		if item, err := kv.Get(ctx, items[0].Key); items[0].Value != value || item.Value != value {
			return "different", err
		}
	}
	return "same", nil
}

func ranges(ctx context.Context, command string, a []string) (answer any, err error) {
	switch command {
	case "fill":
		var ops []kvd.Op
		for i, count := int64(0), number(a[1]); i < count && err == nil; i++ {
			if ops = append(ops, kvd.OpPut(fmt.Sprintf("%s%05d", a[0], i), "1")); len(ops) == 100 || i+1 == count {
				_, err = kv.Txn(ctx, kvd.Txn{Then: ops})
				ops = nil
			}
		}
		return "ok", err
	case "range":
		var found []string
		err = kv.Range(ctx, a[0], func(item kvd.Item) error { found = append(found, item.Key); return nil })
		if len(found) == 0 {
			return 0, err
		}
		return fmt.Sprintln(len(found), found[0], found[len(found)-1]), err
	case "snapshot":
		items, _, err := kv.Snapshot(ctx, a[0])
		return len(items), err
	case "count":
		return kv.Count(ctx, a[0])
	case "delete-prefix":
		return kv.DeletePrefix(ctx, a[0])
	case "keys":
		var found []string
		err = kv.Range(ctx, a[0], func(item kvd.Item) error {
			found = append(found, strings.TrimSuffix(item.Key+"="+item.Value, "="))
			return nil
		}, kvd.Limit(int(number(a[1]))), kvd.KeysOnly())
		return strings.Join(found, " "), err
	}
	return watches(ctx, command, a)
}

func watches(ctx context.Context, command string, a []string) (answer any, err error) {
	switch command {
	case "watch-prev":
		watch, err = kv.WatchPrefixWith(ctx, a[0], "", kvd.Prev())
		return "ok", err
	case "watch-consistent":
		_, pos, err := kv.Snapshot(ctx, a[0])
		if err == nil {
			watch, err = kv.WatchPrefixWith(ctx, a[0], pos, kvd.Consistent())
		}
		return "ok", err
	case "watch":
		prefix = a[0]
		watch, err = kv.WatchPrefix(ctx, prefix, "")
		return "ok", err
	case "rewatch":
		watch, err = kv.WatchPrefix(ctx, prefix, watch.Pos())
		return "ok", err
	case "next":
		event, err := watch.Next(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			return "timeout", nil
		} else if event.HasPrev {
			event.Value = strings.TrimSpace(event.Value + " was " + event.Prev)
		}
		return event.Type + " " + event.Key + " " + event.Value, err
	case "observe":
		go kv.Observe(ctx, a[0], func(value string, token int64) error {
			if token == 0 {
				value = "none"
			}
			observed.Store(value)
			return nil
		})
		return "ok", nil
	case "observed":
		return observed.Load(), nil
	}
	return followers(ctx, command, a)
}

// A history has the number of keys and the sum of each version.
type history struct {
	sync.Mutex
	summaries []string
}

func (h *history) add(count int, sum int64) error {
	h.Lock()
	defer h.Unlock()
	h.summaries = append(h.summaries, fmt.Sprint(count, sum))
	return nil
}

func (h *history) read() []string {
	h.Lock()
	defer h.Unlock()
	return h.summaries
}

func follow(ctx context.Context, kv *kvd.Client, prefix string, h *history) error {
	return kv.Follow(ctx, prefix, func(values map[string]string) error {
		count, sum := len(values), int64(0)
		for key, value := range values {
			sum += number(value)
			delete(values, key)
		}
		return h.add(count, sum)
	})
}

func followChanges(ctx context.Context, kv *kvd.Client, prefix string, h *history) error {
	values, sum := map[string]int64{}, int64(0)
	return kv.FollowChanges(ctx, prefix, func(changes map[string]*string) error {
		for key, value := range changes {
			sum -= values[key]
			if delete(values, key); value != nil {
				values[key] = number(*value)
				sum += values[key]
			}
		}
		return h.add(len(values), sum)
	})
}

// startBank is like start_bank in driver.py.
func startBank(ctx context.Context, prefix string) error {
	coin := func(n int64) string { return fmt.Sprintf("%s%c%d", prefix, "!~"[n%2], n) }
	_, err := kv.Txn(ctx, kvd.Txn{Then: []kvd.Op{kvd.OpPut(coin(0), "1"), kvd.OpPut(prefix+"!", "0"), kvd.OpPut(prefix+"~", "0")}})
	bank = start(func(stop context.Context, kv *kvd.Client) string {
		var err error
		for n := int64(0); err == nil && stop.Err() == nil; n++ {
			_, err = kv.Txn(ctx, kvd.Txn{Then: []kvd.Op{kvd.OpDelete(coin(n)), kvd.OpPut(coin(n+1), "1"),
				kvd.OpIncr(prefix+"!", n), kvd.OpIncr(prefix+"~", -n)}})
			time.Sleep(20 * time.Millisecond)
		}
		return describe("ok", err)
	})
	return err
}

func followers(ctx context.Context, command string, a []string) (any, error) {
	switch command {
	case "follow", "follow-changes":
		h, run := &history{}, follow
		if command == "follow-changes" {
			run = followChanges
		}
		copies[a[0]] = h
		jobs[a[0]] = start(func(ctx context.Context, kv *kvd.Client) string { return describe(nil, run(ctx, kv, a[1], h)) })
		return "ok", nil
	case "unfollow":
		return strings.Replace(jobs[a[0]].stop(), "cancelled", "ok", 1), nil
	case "followed":
		all := append([]string{"none"}, copies[a[0]].read()...)
		return all[len(all)-1], nil
	case "has-versions":
		return int64(len(copies[a[0]].read())) >= number(a[1]), nil
	case "summaries":
		var distinct []string
		for _, summary := range copies[a[0]].read() {
			if distinct == nil || summary != distinct[len(distinct)-1] {
				distinct = append(distinct, summary)
			}
		}
		return strings.Join(distinct, ", "), nil
	case "start-bank":
		return "ok", startBank(ctx, a[0])
	case "stop-bank":
		return bank.stop(), nil
	}
	return locks(ctx, command, a)
}

func locks(ctx context.Context, command string, a []string) (any, error) {
	holder, _ := held.Load(a[0])
	lock, _ := holder.(*kvd.Lock)
	lease, _ := holder.(*kvd.Lease)
	switch command {
	case "lock":
		return keep[*kvd.Lock](a)(kv.Lock(ctx, a[1], seconds(a[2])))
	case "fence":
		name, _ := names.Load(a[1])
		holder, _ = held.Load(a[1])
		return keep[*kvd.Fence](a)(kv.Fence(name.(string), holder.(interface{ Token() int64 }).Token()), nil)
	case "fence-env":
		return keep[*kvd.Fence](a)(kv.FenceFromEnv())
	case "reason":
		reason := holder.(interface{ Reason() error }).Reason()
		for err, word := range map[error]string{nil: "none", kvd.ErrReleased: "released", kvd.ErrExpired: "expired",
			kvd.ErrFenced: "fenced", kvd.ErrDenied: "denied"} {
			if errors.Is(reason, err) {
				return word, nil
			}
		}
		return nil, reason
	case "try-lock":
		return keep[*kvd.Lock](a)(kv.TryLock(ctx, a[1], seconds(a[2])))
	case "semaphore":
		return keep[*kvd.Lock](a)(kv.Semaphore(ctx, a[1], int(number(a[2])), time.Minute))
	case "wait-semaphore":
		wait, cancel := context.WithTimeout(ctx, seconds(a[3]))
		defer cancel()
		_, err := kv.Semaphore(wait, a[1], int(number(a[2])), time.Minute)
		if errors.Is(err, context.DeadlineExceeded) && errors.Is(err, kvd.ErrNotApplied) {
			return "not-applied locked", nil
		}
		return "ok", err
	case "campaign":
		return keep[*kvd.Lock](a)(kv.Campaign(ctx, a[1], a[2], time.Minute))
	case "leader":
		return kv.Leader(ctx, a[0])
	case "lease":
		return keep[*kvd.Lease](a)(kv.Lease(ctx, a[1], seconds(a[2])))
	case "put-leased":
		if lock != nil {
			lease = lock.Lease()
		}
		return ok(kv.Txn(ctx, kvd.Txn{Then: []kvd.Op{kvd.OpPutLeased(a[1], a[2], lease)}}))
	case "write":
		if fence, isFence := holder.(*kvd.Fence); isFence {
			return "ok", fence.Put(ctx, a[1], a[2])
		} else if lease != nil {
			return ok(lease.Put(ctx, a[1], a[2]))
		}
		return "ok", lock.Put(ctx, a[1], a[2])
	case "read":
		item, err := lock.Get(ctx, a[1])
		if errors.Is(err, kvd.ErrNotFound) {
			return "none", nil
		}
		return item.Value, err
	case "read-range":
		r, err := lock.Txn(ctx, nil, kvd.OpRange(a[1], a[2]))
		if err != nil {
			return nil, err
		}
		return len(r.Results[0].Items), nil
	case "write-if":
		r, err := lock.Txn(ctx, []kvd.Compare{kvd.Value(a[1], "=", a[2])}, kvd.OpPut(a[1], a[3]))
		return r.Succeeded, err
	case "lost":
		select {
		case <-holder.(interface{ Lost() <-chan struct{} }).Lost():
			return true, nil
		default:
			return false, nil
		}
	case "release":
		return "ok", holder.(interface{ Release() error }).Release()
	}
	return counters(command, a)
}

func count(key string) {
	defer counted.group.Done()
	for {
		sum, err := kv.Incr(ctx, key, 1)
		counted.Lock()
		if counted.sums = append(counted.sums, sum); err != nil {
			counted.err = err
		}
		counted.Unlock()
		select {
		case <-counted.stop:
			return
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func counters(command string, a []string) (any, error) {
	if command == "start-counting" {
		counted.stop, counted.sums, counted.err = make(chan struct{}), nil, nil
		for i := number(a[1]); i > 0; i-- {
			counted.group.Add(1)
			go count(a[0])
		}
		return "ok", nil
	}
	if command != "stop-counting" {
		return "unknown command", nil
	}
	close(counted.stop)
	counted.group.Wait()
	if counted.err != nil {
		return nil, counted.err
	}
	distinct := map[int64]bool{}
	for _, sum := range counted.sums {
		distinct[sum] = true
	}
	item, err := kv.Get(ctx, a[0])
	if len(distinct) != len(counted.sums) || number(item.Value) != int64(len(distinct)) {
		return "wrong", err
	}
	return "exact", nil
}

func connect(a []string) string {
	config := kvd.Config{Endpoints: strings.TrimPrefix(a[0], "-"), Timeout: seconds(a[1]), Logger: log.Default()}
	for _, word := range a[2:] {
		if word == "ordered" {
			config.Ordered = true
		} else {
			config.Context = strings.TrimPrefix(word, "context=")
		}
	}
	client, err := kvd.New(config)
	if err != nil {
		return "invalid"
	}
	kv = client
	return "ok"
}

func execute(ctx context.Context, words []string) string {
	a := append(append([]string{}, words[1:]...), "")
	switch words[0] {
	case "connect":
		return connect(words[1:])
	case "put-in-context": // For context_files.py, which needs the message.
		client, err := kvd.New(kvd.Config{Context: a[0], Timeout: time.Minute})
		if err != nil {
			return err.Error()
		}
		_, err = client.Put(ctx, a[1], "1")
		return describe("ok", err)
	case "setenv":
		os.Setenv(a[0], a[1])
	case "close":
		kv.Close()
	case "within":
		ctx, cancel := context.WithTimeout(ctx, seconds(a[0]))
		defer cancel()
		return execute(ctx, words[2:])
	case "start":
		jobs[""] = start(func(ctx context.Context, _ *kvd.Client) string { return execute(ctx, words[1:]) })
	case "finish":
		return <-jobs[""].answer
	case "cancel":
		return jobs[""].stop()
	default:
		return describe(keys(ctx, words[0], a))
	}
	return "ok"
}

func describe(answer any, err error) string {
	var failure *kvd.Error
	switch {
	case err == nil:
		return strings.TrimSpace(fmt.Sprint(answer))
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, kvd.ErrNotFound):
		return "none"
	case errors.Is(err, kvd.ErrUnknown):
		return "unknown"
	case !errors.Is(err, kvd.ErrNotApplied) || !errors.As(err, &failure):
		return err.Error()
	}
	for reason, word := range reasons {
		if errors.Is(err, reason) {
			return "not-applied " + word
		}
	}
	return "not-applied " + failure.Code
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(execute(ctx, strings.Fields(lines.Text())))
	}
}
