package kvd

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	spreadTime   = time.Second          // Followers that lose their positions together read again within it.
	pausePerByte = 2 * time.Microsecond // Between two reads.
	maxReadPause = 5 * time.Second
	itemBytes    = 40 // Of a response, besides the key and value.

	confirmTime = 5 * time.Second  // At this age, the next poll asks for a mark.
	overdueTime = 10 * time.Second // A longer wait for a confirmation is logged.
)

// MinInterval makes FollowWith and FollowChanges leave at least this time between versions.
func MinInterval(d time.Duration) Option { return func(p params) { p["min_interval"] = d } }

// Follow calls each with the keys and values of a prefix now, and after changes, until ctx
// ends or each returns an error. It may skip versions. Each map belongs to the caller, and
// is a snapshot.
func (c *Client) Follow(ctx context.Context, prefix string, each func(map[string]string) error) error {
	return c.FollowWith(ctx, prefix, each)
}

// FollowWith is Follow with the options MinInterval and Track.
func (c *Client) FollowWith(ctx context.Context, prefix string, each func(map[string]string) error, options ...Option) error {
	f := &follower{client: c, prefix: prefix}
	f.report = func(map[string]*string) error {
		values := make(map[string]string, len(f.values))
		for key, value := range f.values {
			values[key] = value
		}
		return each(values)
	}
	return f.run(ctx, options)
}

// FollowChanges is like FollowWith, but after the first version it passes only the keys that
// differ from the previous one. A deleted key has the value nil.
func (c *Client) FollowChanges(ctx context.Context, prefix string, each func(map[string]*string) error, options ...Option) error {
	return (&follower{client: c, prefix: prefix, report: each}).run(ctx, options)
}

// A follower reads a prefix once, collects the events of a consistent watch, and publishes
// them at each mark. A new read is collected in the same way, as its difference from the
// last version.
//
// A snapshot, or the mark that answers mark_now, confirms the copy as of the time of its
// request. Other marks may be old, and a node that is cut off still returns empty polls.
type follower struct {
	client      *Client
	prefix      string
	minInterval time.Duration
	report      func(changes map[string]*string) error
	stop        error // The result of report, or the end of a lock.

	values  map[string]string  // The last version, or nil.
	changes map[string]*string // Only the keys that differ from values, so it is bounded without marks.

	watch     *Watch
	isPaged   bool
	needsMark bool // The next mark must be later than the next poll.
	readBytes int
	readAt    time.Time

	freshness *Freshness
	askedAt   time.Time // When the outstanding confirmation was first requested, or zero.
	isOverdue bool
}

func (f *follower) run(ctx context.Context, options []Option) error {
	f.freshness = &Freshness{}
	for name, value := range (params{}).with(options) {
		if freshness, _ := value.(*Freshness); freshness != nil {
			f.freshness = freshness
			continue
		}
		f.minInterval, _ = value.(time.Duration)
		if name != "min_interval" || f.minInterval < 0 {
			return &Error{Code: "BAD_REQUEST", Message: fmt.Sprintf("cannot follow with %s = %v; use a MinInterval of 0 or more, or Track with a Freshness", name, value)}
		}
	}
	for {
		err := f.read(ctx)
		if err == nil {
			err = f.follow(ctx)
		}
		if f.stop != nil {
			return f.stop
		}
		if errors.Is(err, ErrCompacted) {
			f.client.config.note("reading %q again: %v", f.prefix, err)
		} else if err != nil && !f.client.outlasts(err) {
			return err
		}
		pause := shorter(time.Duration(f.readBytes)*pausePerByte, maxReadPause)
		random := (spreadTime + pause/2) / 1000 * time.Duration(randomBelow(1000))
		sleepUntil(ctx, time.Now().Add(longer(pause-time.Since(f.readAt), 0)+random))
	}
}

func (f *follower) read(ctx context.Context) error {
	if f.askedAt.IsZero() {
		f.askedAt = wallClock()
	}
	defer f.warnIfOverdue()
	f.changes, f.readBytes = map[string]*string{}, 0
	for key := range f.values {
		f.changes[key] = nil
	}
	pos, err := f.readSnapshot(ctx)
	f.isPaged = errors.Is(err, ErrTooLarge)
	if f.isPaged {
		pos, err = f.readPages(ctx)
	}
	f.watch = &Watch{client: f.client, keys: params{"prefix": data(f.prefix), "consistent": true}, nextPos: pos}
	f.needsMark, f.readAt = f.isPaged, time.Now()
	return err
}

func (f *follower) readSnapshot(ctx context.Context) (pos string, err error) {
	q := snapshotRequest(f.prefix, nil)
	q.isStream = true // On a narrow link, the response takes longer than the timeout.
	snapshot, err := f.client.do(ctx, q)
	for _, item := range snapshot.items() {
		f.take(item)
	}
	return snapshot.Token, err
}

// readPages continues after an outage, because a slow read that starts again may never end.
func (f *follower) readPages(ctx context.Context) (pos string, err error) {
	q := request{method: "kv.range", params: params{"prefix": data(f.prefix), "level": "linearizable"}, isStream: true}
	for {
		first, err := f.client.pages(ctx, q, func(item Item) error {
			f.take(item)
			return nil
		})
		pos = firstOf(pos, first)
		if !f.client.outlasts(err) {
			return pos, err
		}
		f.warnIfOverdue()
	}
}

func (f *follower) take(item Item) {
	f.collect(item.Key, item.Value, true)
	f.readBytes += len(item.Key) + len(item.Value) + itemBytes
}

// follow publishes versions until the watch fails or the program stops.
func (f *follower) follow(ctx context.Context) error {
	if !f.isPaged {
		f.publish(ctx)
	}
	for f.stop == nil {
		if f.askedAt.IsZero() && (f.needsMark || f.freshness.Age() >= confirmTime) {
			f.askedAt, f.needsMark = wallClock(), true
		}
		if f.needsMark {
			f.watch.keys["mark_now"], f.needsMark = true, false
		}
		events, err := f.watch.batch(ctx)
		if err != nil {
			return err
		}
		f.warnIfOverdue()
		for _, e := range events {
			if e.Type == "mark" {
				f.publish(ctx)
			} else {
				f.collect(e.Key, e.Value, e.Type == "put")
			}
		}
	}
	return nil
}

func (f *follower) collect(key, value string, exists bool) {
	if old, existed := f.values[key]; existed == exists && (!exists || old == value) {
		delete(f.changes, key)
	} else if exists {
		f.changes[key] = &value
	} else {
		f.changes[key] = nil
	}
}

func (f *follower) warnIfOverdue() {
	if waited := -until(f.askedAt); !f.askedAt.IsZero() && waited >= overdueTime && !f.isOverdue {
		f.isOverdue = true
		f.client.config.warn("the copy of %q may be stale: no confirmation for %.0f s; check the network and run: kvctl check",
			f.prefix, waited.Seconds())
	}
}

// confirm records that the program has the answer to the outstanding request, if there is one.
func (f *follower) confirm() {
	asOf := f.askedAt
	if asOf.IsZero() {
		return
	}
	f.askedAt = time.Time{}
	f.freshness.confirmedAt.Store(&asOf)
	if f.isOverdue && f.freshness.Age() < overdueTime {
		f.isOverdue = false
		f.client.config.note("the copy of %q is current again", f.prefix)
	}
}

// publish reports the changes, if there are any, confirms the copy, and waits for the minimum interval.
func (f *follower) publish(ctx context.Context) {
	if failure := f.client.ended(ctx); failure != nil { // The process may have been paused since the poll.
		f.stop = failure
		return
	}
	if f.values == nil {
		f.values = make(map[string]string, len(f.changes))
	} else if len(f.changes) == 0 {
		f.confirm()
		return
	}
	changes := f.changes
	f.changes = map[string]*string{}
	for key, value := range changes {
		if value == nil {
			delete(f.values, key)
		} else {
			f.values[key] = *value
		}
	}
	began := time.Now()
	f.stop = f.report(changes)
	if f.stop == nil {
		f.confirm()
		sleepUntil(ctx, began.Add(f.minInterval))
	}
	f.needsMark = true // Otherwise a slow program could fall further behind with each version.
}
