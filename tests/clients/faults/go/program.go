// The program for the Go client; see ../README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"kvd"
	"log"
	"os"
	"strconv"
	"sync"
	"time"
)

const pace = 200 * time.Millisecond

var (
	ctx     = context.Background()
	kv      = must(kvd.New(kvd.Config{}))
	me      = os.Getenv("KVJEPSEN_COPY")
	ttl     = must(time.ParseDuration(os.Getenv("FAULTS_TTL") + "s"))
	records = must(os.OpenFile(os.Getenv("KVJEPSEN_DIR")+"/records", os.O_WRONLY|os.O_APPEND, 0))
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func seconds(t time.Time) string { return fmt.Sprintf("%.6f", float64(t.UnixMicro())/1e6) }

func record(words ...any) {
	must(records.WriteString(fmt.Sprintln(append([]any{seconds(time.Now()), me}, words...)...)))
}

func isStopped() bool {
	_, err := os.Stat(os.Getenv("FAULTS_STOP"))
	return err == nil
}

// call records a call, and returns whether it succeeded. An error that the manual does not say to expect is fatal.
func call(kind string, args string, do func() (any, error)) bool {
	began := seconds(time.Now())
	result, err := do()
	switch {
	case err == nil:
		record(kind, began, "ok", args, result)
	case errors.Is(err, kvd.ErrUnknown):
		record(kind, began, "unknown", args, "#", err)
	case errors.Is(err, kvd.ErrUnavailable), errors.Is(err, kvd.ErrFenced), errors.Is(err, kvd.ErrLocked):
		record(kind, began, "failed", args, "#", err)
	default:
		log.Fatal(kind, ": ", err)
	}
	return err == nil
}

func number(item kvd.Item, err error) (int, error) {
	if errors.Is(err, kvd.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(item.Value)
}

func count() {
	session := kv.Session("")
	for i := 1; !isStopped(); i++ {
		call("incr", "", func() (any, error) { return kv.Incr(ctx, "count/"+me, 1) })
		call("txn", strconv.Itoa(i), func() (any, error) {
			_, err := kv.Txn(ctx, kvd.Txn{Then: []kvd.Op{
				kvd.OpIncr("pair/"+me+"/a", 1), kvd.OpIncr("pair/"+me+"/b", 1),
				kvd.OpIncr(fmt.Sprintf("txn/%s/%d", me, i), 1), kvd.OpIncr("total", 1),
			}})
			return "", err
		})
		call("create", "", func() (any, error) {
			_, err := kv.Put(ctx, fmt.Sprintf("new/%s/%d", me, i), "1", kvd.IfRev(0))
			if errors.Is(err, kvd.ErrConflict) {
				return 0, nil
			}
			return 1, err
		})
		call("session", "", func() (any, error) { return number(session.Get(ctx, "total")) })
		time.Sleep(pace)
	}
}

// update returns whether the lock's holder may continue.
func update(lock *kvd.Lock, name string) bool {
	var value int
	read := func() (_ any, err error) {
		value, err = number(lock.Get(ctx, "guarded/"+name))
		return "", err
	}
	if !call("get", "", read) {
		return false
	}
	time.Sleep(pace)
	if now := time.Now(); lock.Err() == nil {
		record("holds", name, lock.Token(), seconds(now))
	}
	record("writing", name)
	return call("put", fmt.Sprintf("%s %d %d", name, lock.Token(), value+1), func() (any, error) {
		return "", lock.Put(ctx, "guarded/"+name, strconv.Itoa(value+1))
	})
}

func contend(name string, wait, hold time.Duration) {
	for ; !isStopped(); time.Sleep(pace) {
		var lock *kvd.Lock
		acquire := func() (_ any, err error) {
			limited, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			if lock, err = kv.Lock(limited, name, ttl); err != nil {
				return "", err
			}
			return lock.Token(), nil
		}
		if !call("lock", name, acquire) {
			continue
		}
		for end := time.Now().Add(hold); update(lock, name) && time.Now().Before(end) && !isStopped(); {
		}
		if lock.Err() != nil {
			record("lost", name, "#", lock.Reason())
		}
		call("release", "", func() (any, error) { return "", lock.Release() })
	}
}

func watch() {
	events, err := kv.WatchPrefix(ctx, "pair/", os.Getenv("FAULTS_POSITION"))
	for errors.Is(err, kvd.ErrUnavailable) {
		events, err = kv.WatchPrefix(ctx, "pair/", os.Getenv("FAULTS_POSITION"))
	}
	for err == nil {
		var event kvd.Event
		if event, err = events.Next(ctx); err == nil {
			record("event", event.Key, event.Value)
		}
	}
	if !errors.Is(err, kvd.ErrCompacted) {
		log.Fatal("watch: ", err)
	}
	record("compacted", "#", err)
}

func follow(freshness *kvd.Freshness) {
	hasStarted := false
	each := func(version map[string]string) error {
		words := []any{"version"}
		for key, value := range version {
			words = append(words, key+"="+value)
		}
		record(words...)
		hasStarted = true
		return nil
	}
	for {
		err := kv.FollowWith(ctx, "pair/", each, kvd.MinInterval(pace), kvd.Track(freshness))
		if hasStarted || !errors.Is(err, kvd.ErrUnavailable) {
			log.Fatal("follow: ", err)
		}
	}
}

func main() {
	var freshness kvd.Freshness
	var writers sync.WaitGroup
	go watch()
	go follow(&freshness)
	for _, write := range []func(){
		count,
		func() { contend("short", time.Hour, 0) },
		func() { contend("long", 2*time.Second, ttl*3/2) },
	} {
		writers.Add(1)
		go func(write func()) {
			write()
			writers.Done()
		}(write)
	}
	go func() {
		writers.Wait()
		record("done")
	}()
	for range time.Tick(pace) {
		now := time.Now()
		record("fresh", seconds(now.Add(-freshness.Age())))
	}
}
