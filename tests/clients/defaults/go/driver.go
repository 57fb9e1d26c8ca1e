// tests/clients/defaults/go/driver.go - performs the calls of interfaces.py with the Go client.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"kvd"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

const permits = 2

var errRefused = errors.New("the condition is false")

func condition(isTrue bool, err error) error {
	if err == nil && !isTrue {
		return errRefused
	}
	return err
}

func valuesOf(items []kvd.Item) (values []any) {
	for _, item := range items {
		values = append(values, item.Value)
	}
	return values
}

func transact(ctx context.Context, kv *kvd.Client, words []string, options []kvd.Option) (values []any, err error) {
	var txn kvd.Txn
	var verbs []string
	for ; len(words) > 0; words = words[3:] {
		verb, key, value := words[0], words[1], words[2]
		if verb == "if" {
			txn.If = append(txn.If, kvd.Value(key, "=", value))
			continue
		}
		ops := map[string]kvd.Op{"get": kvd.OpGet(key), "put": kvd.OpPut(key, value), "del": kvd.OpDelete(key),
			"incr": kvd.OpIncr(key, 1), "range": kvd.OpRange(key, key+"~")}
		txn.Then, verbs = append(txn.Then, ops[verb]), append(verbs, verb)
	}
	result, err := kv.Txn(ctx, txn, options...)
	for i, read := range result.Results {
		switch {
		case verbs[i] == "get" && !read.Found:
			values = append(values, "nil")
		case verbs[i] == "get":
			values = append(values, read.Value)
		case verbs[i] == "incr":
			values = append(values, read.Number)
		case verbs[i] == "range":
			values = append(values, valuesOf(read.Items)...)
		}
	}
	return values, condition(result.Succeeded, err)
}

func firstVersion(ctx context.Context, kv *kvd.Client, prefix string) (values []any, err error) {
	err = kv.Follow(ctx, prefix, func(version map[string]string) error {
		for _, value := range version {
			values = append(values, value)
		}
		return io.EOF
	})
	if errors.Is(err, io.EOF) {
		return values, nil
	}
	return nil, err
}

// perform returns the values that were read.
func perform(ctx context.Context, kv *kvd.Client, verb string, words []string, options []kvd.Option) ([]any, error) {
	key := words[0]
	if key == "empty" {
		key = ""
	}
	switch verb {
	case "get":
		item, err := kv.Get(ctx, key, options...)
		return []any{item.Value}, err
	case "put":
		_, err := kv.Put(ctx, key, words[1], options...)
		return nil, err
	case "del":
		return nil, condition(kv.Delete(ctx, key, options...))
	case "cas":
		return nil, condition(kv.CAS(ctx, key, words[1], words[2]))
	case "incr":
		sum, err := kv.Incr(ctx, key, 1, options...)
		return []any{sum}, err
	case "update":
		return nil, kv.Update(ctx, words[:1], func(values map[string]string) error {
			values[key] += "1"
			if len(words) > 1 {
				delete(values, key)
			}
			return nil
		})
	case "range":
		var items []kvd.Item
		err := kv.Range(ctx, key, func(item kvd.Item) error {
			items = append(items, item)
			return nil
		}, options...)
		return valuesOf(items), err
	case "snapshot":
		items, _, err := kv.Snapshot(ctx, key)
		return valuesOf(items), err
	case "count":
		count, err := kv.Count(ctx, key)
		return []any{count}, err
	case "del-prefix":
		count, err := kv.DeletePrefix(ctx, key)
		return []any{count}, err
	case "watch", "next":
		watch, err := kv.Watch(ctx, key, "")
		if err != nil || verb == "watch" {
			return nil, err
		}
		fmt.Println("waiting")
		event, err := watch.Next(ctx)
		return []any{event.Value}, err
	case "follow":
		return firstVersion(ctx, kv, key)
	case "acquire":
		lock, err := kv.Lock(ctx, key, time.Hour)
		if err != nil {
			return nil, err
		}
		return nil, lock.Release()
	case "register", "register-txn":
		lease, err := kv.Lease(ctx, key, time.Hour)
		if err != nil {
			return nil, err
		}
		defer lease.Release()
		if verb == "register" {
			_, err = lease.Put(ctx, key, words[1])
		} else {
			_, err = kv.Txn(ctx, kvd.Txn{Then: []kvd.Op{kvd.OpPutLeased(key, words[1], lease)}})
		}
		return nil, err
	case "txn":
		return transact(ctx, kv, words, options)
	}
	return nil, fmt.Errorf("unknown verb %s", verb)
}

func call(ctx context.Context, kv *kvd.Client, method, text string) (reply json.RawMessage, err error) {
	var params map[string]any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&params); err != nil {
		return nil, err
	}
	err = kv.Call(ctx, method, params, &reply)
	return reply, err
}

func describe(success string, err error) string {
	switch {
	case err == nil:
		return strings.TrimSpace(success)
	case err == errRefused || errors.Is(err, kvd.ErrNotFound) || errors.Is(err, kvd.ErrConflict):
		return "refused"
	case errors.Is(err, kvd.ErrFenced):
		return "fenced"
	case errors.Is(err, kvd.ErrDeadlock):
		return "deadlock"
	case errors.Is(err, kvd.ErrNotApplied):
		return "not-applied"
	case errors.Is(err, kvd.ErrUnknown):
		return "unknown"
	}
	return "error " + err.Error()
}

// held is what a Lock and a Lease share.
type held interface {
	Context() context.Context
	Lost() <-chan struct{}
	Release() error
}

func acquire(ctx context.Context, kv *kvd.Client, text string) (held, error) {
	parts := strings.Split(text, ":")
	milliseconds, _ := strconv.Atoi(parts[2])
	name, ttl := parts[1], time.Duration(milliseconds)*time.Millisecond
	switch parts[0] {
	case "semaphore":
		return kv.Semaphore(ctx, name, permits, ttl)
	case "election":
		return kv.Campaign(ctx, name, "5", ttl)
	case "lease":
		return kv.Lease(ctx, name, ttl)
	}
	return kv.Lock(ctx, name, ttl)
}

func describeRelease(err error) string {
	if errors.Is(err, kvd.ErrLockLost) && errors.Is(err, kvd.ErrUnknown) && !errors.Is(err, kvd.ErrNotApplied) {
		return "lost"
	}
	return describe("applied", err)
}

func serve(input *bufio.Scanner, endpoints, locks, option, verb string, words []string) string {
	ctx := context.Background()
	kv, err := kvd.New(kvd.Config{Endpoints: endpoints, Timeout: time.Minute, Logger: log.New(io.Discard, "", 0)})
	if err != nil {
		return "error " + err.Error()
	}
	defer kv.Close()
	var outermost held
	if locks != "-" {
		for _, text := range strings.Split(locks, ",") {
			lock, err := acquire(ctx, kv, text)
			if err != nil {
				return "error " + err.Error()
			}
			defer lock.Release()
			if ctx = lock.Context(); outermost == nil {
				outermost = lock
			}
		}
		fmt.Println("locked")
		if input.Scan(); input.Text() == "lost" {
			<-outermost.Lost()
		}
	}
	switch {
	case verb == "release":
		return describeRelease(outermost.Release())
	case option == "from=thread":
		ctx = context.Background()
	case option == "from=unfenced":
		ctx, kv = context.Background(), kv.Unfenced()
	case option == "from=released":
		outermost.Release()
		ctx = context.Background()
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return outcome(ctx, kv, option, verb, words)
}

func outcome(ctx context.Context, kv *kvd.Client, option, verb string, words []string) string {
	if verb == "call" {
		reply, err := call(ctx, kv, words[0], words[1])
		return describe("reply "+string(reply), err)
	}
	var options []kvd.Option
	switch name, value, _ := strings.Cut(option, "="); {
	case name == "idem":
		options = append(options, kvd.Idem(value))
	case option == "if_rev=0":
		options = append(options, kvd.IfRev(0))
	case option == "level=quorum":
		options = append(options, kvd.Quorum())
	case option == "level=stale":
		options = append(options, kvd.Stale(time.Hour))
	case option == "level=session":
		kv = kv.Session("")
	}
	values, err := perform(ctx, kv, verb, words, options)
	return describe("applied "+fmt.Sprintln(values...), err)
}

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		fmt.Println(serve(input, words[0], words[1], words[2], words[3], words[4:]))
	}
}
