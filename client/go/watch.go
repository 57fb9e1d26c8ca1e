package kvd

import (
	"context"
	"errors"
	"time"
)

// watchPoll, plus a third of the timeout, is how long a paused node delays a watch.
const watchPoll = 3 * time.Second

// Event is a change of a key.
type Event struct {
	Type       string // put, del, delrange or expire.
	Key, Value string // Only a put has a value.
	Rev        int64
}

// Watch reports the changes of keys, and resumes on other nodes. Use it in one goroutine.
// It needs no closing.
type Watch struct {
	client       *Client
	keys         params
	events       []Event
	pos, nextPos string
}

// Watch watches a key from pos. If pos is "", it watches from this call.
func (c *Client) Watch(ctx context.Context, key, pos string) (*Watch, error) {
	return c.watch(ctx, params{"key": data(key)}, pos)
}

// WatchPrefix is like Watch, for all keys with a prefix.
func (c *Client) WatchPrefix(ctx context.Context, prefix, pos string) (*Watch, error) {
	return c.watch(ctx, params{"prefix": data(prefix)}, pos)
}

func (c *Client) watch(ctx context.Context, keys params, pos string) (*Watch, error) {
	w := &Watch{client: c, keys: keys, nextPos: pos}
	if err := w.poll(ctx, 0); err != nil {
		return nil, err
	}
	return w, nil
}

func (w *Watch) poll(ctx context.Context, wait time.Duration) error {
	var r struct {
		Pos    string
		Events []struct {
			Type       string
			Key, Value data
			Rev        int64
		}
	}
	w.keys["wait_ms"] = milliseconds(wait)
	if w.nextPos != "" {
		w.keys["pos"] = w.nextPos
	}
	if _, err := w.client.call(ctx, request{method: "kv.watch", params: w.keys, wait: wait}, &r); err != nil {
		return err
	}
	for _, e := range r.Events {
		w.events = append(w.events, Event{e.Type, string(e.Key), string(e.Value), e.Rev})
	}
	w.pos, w.nextPos = w.nextPos, r.Pos
	return nil
}

// fill waits for events, through any outage.
func (w *Watch) fill(ctx context.Context) error {
	for len(w.events) == 0 {
		if err := w.poll(ctx, watchPoll); err != nil && !errors.Is(err, ErrUnavailable) {
			return err
		}
	}
	return nil
}

// Next waits for the next event until ctx ends. It fails with ErrCompacted if the changes
// after the position were discarded.
func (w *Watch) Next(ctx context.Context) (Event, error) {
	if err := w.fill(ctx); err != nil {
		return Event{}, err
	}
	event := w.events[0]
	w.events = w.events[1:]
	return event, nil
}

// Pos returns where a new watch resumes without a gap. It may repeat events of the current batch.
func (w *Watch) Pos() string {
	if len(w.events) > 0 {
		return w.pos
	}
	return w.nextPos
}

// Follow calls each with the keys and values of a prefix now, and after changes, until ctx
// ends or each returns an error. It may skip versions. Each map belongs to the caller, and
// is a snapshot unless the prefix is too large for one.
func (c *Client) Follow(ctx context.Context, prefix string, each func(map[string]string) error) error {
	var last map[string]string
	var stop error
	report := func(values map[string]string) bool {
		if last == nil || !equal(last, values) {
			last = clone(values)
			stop = each(clone(values))
		}
		return stop == nil
	}
	for {
		err := c.versions(ctx, prefix, report)
		if stop != nil {
			return stop
		}
		if err != nil && !errors.Is(err, ErrCompacted) && (last == nil || !errors.Is(err, ErrUnavailable)) {
			return err
		}
	}
}

// versions reads the prefix, and reports it until it must be read again.
func (c *Client) versions(ctx context.Context, prefix string, report func(map[string]string) bool) error {
	values, revs := map[string]string{}, map[string]int64{}
	items, pos, err := c.Snapshot(ctx, prefix)
	for _, item := range items {
		values[item.Key] = item.Value
	}
	isPaged := errors.Is(err, ErrTooLarge)
	if isPaged {
		pos, err = c.pages(ctx, params{"prefix": data(prefix), "level": "linearizable"}, func(item Item) error {
			values[item.Key], revs[item.Key] = item.Value, item.Rev
			return nil
		})
	}
	w := &Watch{client: c, keys: params{"prefix": data(prefix)}, nextPos: pos}
	for err == nil && report(values) {
		// A watch delivers a transaction group by group, so only a snapshot is a whole version.
		if err = w.fill(ctx); !isPaged {
			break
		}
		for _, e := range w.events {
			if e.Rev < revs[e.Key] {
				continue // A later page has shown a newer value.
			}
			delete(revs, e.Key)
			if e.Type == "put" {
				values[e.Key] = e.Value
			} else {
				delete(values, e.Key)
			}
		}
		w.events = nil
	}
	return err
}

func clone(values map[string]string) map[string]string {
	out := make(map[string]string, len(values))
	for key, value := range values {
		out[key] = value
	}
	return out
}

func equal(a, b map[string]string) bool {
	for key, value := range a {
		if other, ok := b[key]; !ok || other != value {
			return false
		}
	}
	return len(a) == len(b)
}
