package kvd

import (
	"context"
	"time"
)

// watchPoll, plus a third of the timeout, is how long a paused node delays a watch.
const watchPoll = 3 * time.Second

// Event is a change of a key.
type Event struct {
	Type       string // put, del, delrange or expire; with the option Consistent also mark, which has no key.
	Key, Value string // Only a put has a value.
	Rev        int64
	Prev       string // The previous value, if HasPrev. It needs the option Prev.
	HasPrev    bool
}

// Watch reports the changes of keys, and resumes on other nodes. Use it in one goroutine.
// It needs no closing.
type Watch struct {
	client       *Client
	keys         params
	events       []Event
	pos, nextPos string
	answered     time.Time
}

// Watch watches a key from pos. If pos is "", it watches from this call.
func (c *Client) Watch(ctx context.Context, key, pos string) (*Watch, error) {
	return c.watch(ctx, params{"key": data(key)}, pos)
}

// WatchPrefix is like Watch, for all keys with a prefix.
func (c *Client) WatchPrefix(ctx context.Context, prefix, pos string) (*Watch, error) {
	return c.watch(ctx, params{"prefix": data(prefix)}, pos)
}

// WatchWith is Watch with options.
func (c *Client) WatchWith(ctx context.Context, key, pos string, options ...Option) (*Watch, error) {
	return c.watch(ctx, params{"key": data(key)}.with(options), pos)
}

// WatchPrefixWith is WatchPrefix with options.
func (c *Client) WatchPrefixWith(ctx context.Context, prefix, pos string, options ...Option) (*Watch, error) {
	return c.watch(ctx, params{"prefix": data(prefix)}.with(options), pos)
}

func (c *Client) watch(ctx context.Context, keys params, pos string) (*Watch, error) {
	w := &Watch{client: c, keys: keys, nextPos: pos}
	if err := w.poll(ctx, 0, time.Now()); err != nil {
		return nil, err
	}
	return w, nil
}

func (w *Watch) poll(ctx context.Context, wait time.Duration, since time.Time) error {
	var r struct {
		Pos    string
		Mark   bool
		Events []struct {
			Type       string
			Key, Value data
			Prev       *data
			Rev        int64
		}
	}
	if w.nextPos != "" {
		w.keys["pos"] = w.nextPos
	}
	q := request{method: "kv.watch", params: w.keys, wait: wait, waitName: "wait_ms", since: since}
	if _, err := w.client.call(ctx, q, &r); err != nil {
		return err
	}
	for _, e := range r.Events {
		event := Event{Type: e.Type, Key: string(e.Key), Value: string(e.Value), Rev: e.Rev}
		if e.Prev != nil {
			event.Prev, event.HasPrev = string(*e.Prev), true
		}
		w.events = append(w.events, event)
	}
	if r.Mark {
		w.events = append(w.events, Event{Type: "mark"})
	}
	delete(w.keys, "mark_now") // The position remembers it.
	w.pos, w.nextPos, w.answered = w.nextPos, r.Pos, time.Now()
	return nil
}

// advance polls once. An outage is not an error.
func (w *Watch) advance(ctx context.Context, since time.Time) error {
	wait := watchPoll
	if isShort(ctx) && time.Since(w.answered) > minPollPatience {
		wait = 0
	}
	if err := w.poll(ctx, wait, since); !w.client.outlasts(err) {
		return err
	}
	return nil
}

// fill waits for events, through any outage.
func (w *Watch) fill(ctx context.Context) error {
	for since := time.Now(); len(w.events) == 0; {
		if err := w.advance(ctx, since); err != nil {
			return err
		}
	}
	return nil
}

// batch returns the events of one poll, which may be none.
func (w *Watch) batch(ctx context.Context) (events []Event, err error) {
	err = w.advance(ctx, time.Now())
	events, w.events = w.events, nil
	return events, err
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

// Observe calls each with the value and token of an election's leader now, and after
// changes, until ctx ends or each returns an error. The token is 0 while there is no
// leader. It may skip leaders, but never returns to a former one.
func (c *Client) Observe(ctx context.Context, name string, each func(value string, token int64) error) error {
	q := request{method: "election.leader", params: params{"name": data(name)}, since: time.Now()}
	for {
		var r struct {
			Token   int64 `json:"last_token"`
			Holders []struct{ Value data }
		}
		_, err := c.call(ctx, q, &r)
		if c.outlasts(err) || err == nil && q.params["after"] == r.Token {
			continue
		}
		if err == nil && len(r.Holders) > 0 {
			err = each(string(r.Holders[0].Value), r.Token)
		} else if err == nil {
			err = each("", 0)
		}
		if err != nil {
			return err
		}
		q.params["after"], q.wait, q.waitName = r.Token, watchPoll, "wait_ms"
	}
}
