package kvd

import (
	"encoding/binary"
	"sync"
)

// This file chooses how nodes recognize the duplicates of a write. See docs/protocol.md
// ("Exactly once").
//
// An idempotency key costs a group one stored row for each write. A session whose writes
// have the option ack_all costs it a single row, which each write replaces. A transaction
// cannot have that option, but its session still spares each of its groups the search for
// other uses of an idempotency key.

const (
	// Every move of slots copies the rows of ack_all, so a client that writes little makes none.
	writesBeforeSessions = 8
	maxWriters           = 256 // Further concurrent writes use idempotency keys.
)

var ackAllMethods = map[string]bool{"kv.put": true, "kv.del": true, "kv.cas": true, "kv.incr": true,
	"kv.getset": true, "kv.touch": true}

// writer is an exactly-once session. It has one write at a time, so each write acknowledges
// all earlier ones, which is the default of the option ack.
type writer struct {
	id, seq int64
}

// writers holds the sessions of a client.
type writers struct {
	mutex   sync.Mutex
	idle    []*writer
	created int
	writes  int // Up to writesBeforeSessions.
}

// take returns a session for this write, or nil if it needs an idempotency key. The caller
// gives the session back once all attempts of the write have ended.
func (all *writers) take(q *request) *writer {
	isSuitable := ackAllMethods[q.method] || q.method == "kv.txn"
	if !isSuitable || q.params.hasAny("idem_ttl_ms", "stamp", "seq", "ack", "ack_all") {
		return nil
	}
	all.mutex.Lock()
	defer all.mutex.Unlock()
	if all.writes < writesBeforeSessions {
		all.writes++
		return nil
	}
	if last := len(all.idle) - 1; last >= 0 { // The most recent one keeps the fewest rows in use.
		w := all.idle[last]
		all.idle = all.idle[:last]
		return w
	}
	if all.created == maxWriters {
		return nil
	}
	all.created++
	return &writer{id: int64(binary.BigEndian.Uint64(randomBytes(8))>>1) | 1}
}

func (all *writers) giveBack(w *writer) {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	all.idle = append(all.idle, w)
}

// number makes q the session's next write.
func (w *writer) number(q *request) {
	w.seq++
	q.params["session"], q.params["seq"] = w.id, w.seq
	if ackAllMethods[q.method] {
		q.params["ack_all"] = true
	}
}

func (p params) hasAny(names ...string) bool {
	for _, name := range names {
		if p[name] != nil {
			return true
		}
	}
	return false
}
