package kvd

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"time"
)

// clockCheck is how soon a sleeping goroutine notices a system suspend.
const clockCheck = 250 * time.Millisecond

var wallClock = time.Now // Tests replace it.

// until is like time.Until, but t also passes by the wall clock, because the monotonic
// clock stops during a system suspend.
func until(t time.Time) time.Duration { return shorter(time.Until(t), t.Round(0).Sub(wallClock())) }

func sleepUntil(ctx context.Context, t time.Time) {
	for ctx.Err() == nil && until(t) > 0 {
		timer := time.NewTimer(shorter(until(t), clockCheck))
		select {
		case <-ctx.Done():
			timer.Stop()
		case <-timer.C:
		}
	}
}

// errorOf is like ctx.Err, but waits for the timer of a deadline that has just passed.
func errorOf(ctx context.Context) error {
	if end, ok := ctx.Deadline(); ok && time.Until(end) < time.Millisecond {
		<-ctx.Done()
	}
	return ctx.Err()
}

// enter takes a place in a semaphore, unless ctx or the time ends first.
func enter(ctx context.Context, semaphore chan struct{}, limit time.Duration) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	default:
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case semaphore <- struct{}{}:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

func milliseconds(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

func shorter(a, b time.Duration) time.Duration {
	if a < b {
		return a
	}
	return b
}

func longer(a, b time.Duration) time.Duration { return a + b - shorter(a, b) }

// jitter returns between half of d and d.
func jitter(d time.Duration) time.Duration { return d/2 + d/2000*time.Duration(randomBelow(1000)) }

// randomBelow avoids math/rand, which in Go 1.19 gives every process the same numbers.
func randomBelow(n int) int { return int(binary.BigEndian.Uint32(randomBytes(4)) % uint32(n)) }

func randomID() string { return hex.EncodeToString(randomBytes(16)) }

// orderedID returns an idempotency key: the time in seconds, and 96 random bits. Nodes store
// results in the order of their keys, so results of the same age then share pages on disk.
func orderedID(now time.Time) string {
	id := randomBytes(16)
	binary.BigEndian.PutUint32(id, uint32(now.Unix()))
	return hex.EncodeToString(id)
}

func randomBytes(count int) []byte {
	out := make([]byte, count)
	if _, err := rand.Read(out); err != nil {
		panic(err)
	}
	return out
}
