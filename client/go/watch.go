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
// It needs no closing, and ends with the locks of the context that has created it.
type Watch struct {
	client       *Client
	keys         params // Belongs to the pending poll, if there is one.
	kind         string // "key" or "prefix".
	subject      string
	locks        []enclosure
	shown        []any // The tokens of contexts that the groups of the keys have seen.
	events       []Event
	pos, nextPos string
	pending      *pendingPoll
}

// pendingPoll advances a copy of a Watch, so that it can outlast the deadline of a Next.
type pendingPoll struct {
	watch  Watch
	done   chan error
	cancel context.CancelFunc
}

// Watch watches a key from pos. If pos is "", it watches from this call.
func (c *Client) Watch(ctx context.Context, key, pos string) (*Watch, error) {
	return c.watch(ctx, "key", key, pos, nil)
}

// WatchPrefix is like Watch, for all keys with a prefix.
func (c *Client) WatchPrefix(ctx context.Context, prefix, pos string) (*Watch, error) {
	return c.watch(ctx, "prefix", prefix, pos, nil)
}

// WatchWith is Watch with options.
func (c *Client) WatchWith(ctx context.Context, key, pos string, options ...Option) (*Watch, error) {
	return c.watch(ctx, "key", key, pos, options)
}

// WatchPrefixWith is WatchPrefix with options.
func (c *Client) WatchPrefixWith(ctx context.Context, prefix, pos string, options ...Option) (*Watch, error) {
	return c.watch(ctx, "prefix", prefix, pos, options)
}

func (c *Client) watch(ctx context.Context, kind, subject, pos string, options []Option) (*Watch, error) {
	keys := params{kind: data(subject)}.with(options)
	w := &Watch{client: c, keys: keys, kind: kind, subject: subject, nextPos: pos, locks: c.enclosures(ctx)}
	if err := w.poll(ctx, 0); err != nil {
		return nil, err
	}
	w.shown, _ = c.contextTokens(ctx) // It cannot fail once the client knows its cluster.
	return w, nil
}

// show starts a second watch with the tokens of ctx, if the groups of the keys have not seen them all.
func (w *Watch) show(ctx context.Context) error {
	tokens, err := w.client.contextTokens(ctx)
	for err == nil && len(without(tokens, w.shown)) > 0 {
		_, err = w.client.watch(ctx, w.kind, w.subject, "", nil)
		if err == nil {
			w.shown = tokens
		} else if w.client.outlasts(err) {
			err = nil
		}
	}
	return err
}

// poll starts the watch if wait is 0. Only that request has tokens, because they cost a linearizable read.
func (w *Watch) poll(ctx context.Context, wait time.Duration) error {
	var r pollReply
	if w.nextPos != "" {
		w.keys["pos"] = w.nextPos
	}
	w.keys["wait_ms"] = 0
	q := request{method: "kv.watch", params: w.keys, wait: wait, isStream: true, isContinued: wait > 0}
	if _, err := w.client.callWithin(ctx, q, &r); err != nil {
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
	w.pos, w.nextPos = w.nextPos, *r.Pos
	return nil
}

// advance polls once. An outage is not an error.
func (w *Watch) advance(ctx context.Context) error {
	if err := w.poll(ctx, watchPoll); !w.client.outlasts(err) {
		return err
	}
	return nil
}

// fill waits for events, through any outage.
func (w *Watch) fill(ctx context.Context) (err error) {
	for len(w.events) == 0 && err == nil {
		if w.pending == nil {
			pollCtx, cancel := context.WithCancel(context.Background())
			w.pending = &pendingPoll{*w, make(chan error, 1), cancel}
			go func(p *pendingPoll) { p.done <- p.watch.advance(pollCtx) }(w.pending)
		}
		select {
		case err = <-w.pending.done:
		case <-ctx.Done():
			err = canceledError(ctx)
			if ctx.Err() == context.DeadlineExceeded {
				return err
			}
			w.pending.cancel()
			<-w.pending.done
		}
		polled := w.pending.watch
		w.events, w.pos, w.nextPos, w.pending = polled.events, polled.pos, polled.nextPos, nil
	}
	return err
}

// batch returns the events of one poll, which may be none.
func (w *Watch) batch(ctx context.Context) (events []Event, err error) {
	err = w.advance(ctx)
	events, w.events = w.events, nil
	return events, err
}

// Next waits for the next event until ctx ends. It fails with ErrCompacted if the changes
// after the position were discarded.
func (w *Watch) Next(ctx context.Context) (Event, error) {
	if len(w.locks) > 0 {
		enclosed, cancel := enclose(ctx, joined(enclosuresOf(ctx), w.locks))
		defer cancel()
		ctx = enclosed
	}
	err := w.show(ctx)
	if err == nil {
		err = w.fill(ctx)
	}
	if failure := w.client.ended(ctx); failure != nil { // Also if an event has arrived.
		return Event{}, failure
	}
	if err != nil {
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
	q := request{method: "election.leader", params: params{"name": data(name)}, isStream: true}
	for {
		var r struct {
			Token   int64 `json:"last_token"`
			Holders []struct{ Value data }
		}
		_, err := c.callWithin(ctx, q, &r)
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
		q.params["after"], q.wait = r.Token, watchPoll
	}
}
