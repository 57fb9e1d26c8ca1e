package kvd

import (
	"fmt"
	"sync"
	"time"
)

// holds has the locks, permits and leaderships of a client that the program has not released.
// It stops the writes that a former holder makes without its lock's context.
type holds struct {
	mutex      sync.Mutex // Is taken after that of a holder.
	held, lost map[*holder]bool
	checkAt    time.Time // No lease in held ends before it.
}

func newHolds() *holds { return &holds{held: map[*holder]bool{}, lost: map[*holder]bool{}} }

func (all *holds) add(h *holder) {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	all.held[h] = true
	all.checkAt = time.Now().Add(shorter(until(all.checkAt), until(*h.until.Load())))
}

func (all *holds) noteLoss(h *holder) {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	if all.held[h] {
		delete(all.held, h)
		all.lost[h] = true
	}
}

func (all *holds) remove(h *holder) {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	delete(all.held, h)
	delete(all.lost, h)
}

// overdue returns the holds whose leases have ended by the clock. While renewals succeed, it
// looks at the holds only once in two thirds of the shortest TTL.
func (all *holds) overdue() (holders []*holder) {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	if until(all.checkAt) > 0 {
		return nil
	}
	now, earliest := time.Now(), never
	for h := range all.held {
		left := until(*h.until.Load())
		if left <= 0 {
			holders = append(holders, h)
		}
		earliest = shorter(earliest, left)
	}
	all.checkAt = now.Add(earliest)
	return holders
}

// refusal returns an error if a write with these tokens may be the work of a lost lock. Tokens
// that already enclosed that lock's acquire do not tell its work from other work.
func (all *holds) refusal(tokens []any) *Error {
	for _, h := range all.overdue() { // After a pause of the process, no timer may have fired yet.
		h.checkExpiry()
	}
	all.mutex.Lock()
	defer all.mutex.Unlock()
	for h := range all.lost {
		if len(without(tokens, h.outerTokens)) == 0 {
			return &Error{Code: "FENCED", Message: fmt.Sprintf(
				"this client has lost the lock %q, and refuses writes that may depend on it; release that lock", h.name)}
		}
	}
	return nil
}
