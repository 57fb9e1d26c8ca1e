// The driver executes the commands of the scenarios with the Go client.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"kvd"
)

var (
	ctx     = context.Background()
	kv      *kvd.Client
	held    = map[string]any{} // *kvd.Lock or *kvd.Lease
	copies  sync.Map
	prefix  string
	watch   *kvd.Watch
	counted struct {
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

func keep[T any](name string) func(T, error) (any, error) {
	return func(holder T, err error) (any, error) {
		if err == nil {
			held[name] = holder
		}
		return "ok", err
	}
}

func keys(command string, a []string) (any, error) {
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
	case "cas":
		return kv.CAS(ctx, a[0], a[1], a[2])
	case "incr":
		return kv.Incr(ctx, a[0], number(a[1]))
	case "delete":
		return kv.Delete(ctx, a[0])
	case "bytes":
		return anyBytes(a[0])
	case "session":
		session := kv.Session("")
		if _, err := session.Put(ctx, a[0], a[1]); err != nil || session.Token() == "" {
			return "no token", err
		}
		item, err := kv.Session(session.Token()).Get(ctx, a[0])
		return item.Value, err
	case "transfer":
		n := number(a[2])
		r, err := kv.Txn(ctx, kvd.Txn{If: []kvd.Compare{kvd.Number(a[0], ">=", n)},
			Then: []kvd.Op{kvd.OpIncr(a[0], -n), kvd.OpIncr(a[1], n)}, Else: []kvd.Op{kvd.OpGet(a[0])}})
		if r.Results == nil {
			return fmt.Sprint(r.Succeeded, " lost"), err
		} else if r.Succeeded {
			return fmt.Sprint(true, r.Results[0].Number, r.Results[1].Number), err
		}
		return "false " + r.Results[0].Value, err
	}
	return ranges(command, a)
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

func ranges(command string, a []string) (answer any, err error) {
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
	case "watch":
		prefix = a[0]
		watch, err = kv.WatchPrefix(ctx, prefix, "")
		return "ok", err
	case "rewatch":
		watch, err = kv.WatchPrefix(ctx, prefix, watch.Pos())
		return "ok", err
	case "next":
		event, err := watch.Next(ctx)
		return event.Type + " " + event.Key + " " + event.Value, err
	case "follow":
		go func(kv *kvd.Client) {
			fmt.Fprintln(os.Stderr, kv.Follow(ctx, a[1], func(values map[string]string) error {
				var sum int64
				for _, value := range values {
					sum += number(value)
				}
				copies.Store(a[0], fmt.Sprint(len(values), sum))
				return nil
			}))
		}(kv)
		return "ok", nil
	case "followed":
		answer, _ = copies.Load(a[0])
		return answer, nil
	}
	return locks(command, a)
}

func locks(command string, a []string) (any, error) {
	lock, _ := held[a[0]].(*kvd.Lock)
	lease, _ := held[a[0]].(*kvd.Lease)
	switch command {
	case "lock":
		return keep[*kvd.Lock](a[0])(kv.Lock(ctx, a[1], seconds(a[2])))
	case "try-lock":
		return keep[*kvd.Lock](a[0])(kv.TryLock(ctx, a[1], seconds(a[2])))
	case "semaphore":
		return keep[*kvd.Lock](a[0])(kv.Semaphore(ctx, a[1], int(number(a[2])), time.Minute))
	case "wait-semaphore":
		wait, cancel := context.WithTimeout(ctx, seconds(a[3]))
		defer cancel()
		_, err := kv.Semaphore(wait, a[1], int(number(a[2])), time.Minute)
		if errors.Is(err, context.DeadlineExceeded) && errors.Is(err, kvd.ErrNotApplied) {
			return "not-applied locked", nil
		}
		return "ok", err
	case "campaign":
		return keep[*kvd.Lock](a[0])(kv.Campaign(ctx, a[1], a[2], time.Minute))
	case "leader":
		return kv.Leader(ctx, a[0])
	case "lease":
		return keep[*kvd.Lease](a[0])(kv.Lease(ctx, a[1], seconds(a[2])))
	case "put-leased":
		return ok(kv.Txn(ctx, kvd.Txn{Then: []kvd.Op{kvd.OpPutLeased(a[1], a[2], lease)}}))
	case "write":
		if lease != nil {
			return ok(lease.Put(ctx, a[1], a[2]))
		}
		return "ok", lock.Put(ctx, a[1], a[2])
	case "write-if":
		r, err := lock.Txn(ctx, []kvd.Compare{kvd.Value(a[1], "=", a[2])}, kvd.OpPut(a[1], a[3]))
		return r.Succeeded, err
	case "lost":
		select {
		case <-held[a[0]].(interface{ Lost() <-chan struct{} }).Lost():
			return true, nil
		default:
			return false, nil
		}
	case "release":
		return "ok", held[a[0]].(interface{ Release() error }).Release()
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
		counted.stop, counted.sums = make(chan struct{}), nil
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
	distinct := map[int64]bool{}
	for _, sum := range counted.sums {
		distinct[sum] = true
	}
	item, err := kv.Get(ctx, a[0])
	if len(distinct) != len(counted.sums) || number(item.Value) != int64(len(distinct)) {
		return "wrong", err
	}
	return "exact", counted.err
}

func execute(words []string) string {
	if words[0] == "connect" {
		client, err := kvd.New(kvd.Config{Endpoints: words[1], Timeout: seconds(words[2])})
		if err != nil {
			return "invalid"
		}
		kv = client
		return "ok"
	}
	answer, err := keys(words[0], append(words[1:], ""))
	var failure *kvd.Error
	switch {
	case err == nil:
		return strings.TrimSpace(fmt.Sprint(answer))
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
		fmt.Println(execute(strings.Fields(lines.Text())))
	}
}
