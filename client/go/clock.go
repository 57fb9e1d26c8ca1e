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

func milliseconds(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

func shorter(a, b time.Duration) time.Duration {
	if a < b {
		return a
	}
	return b
}

func longer(a, b time.Duration) time.Duration { return -shorter(-a, -b) }

// jitter returns between half of d and d.
func jitter(d time.Duration) time.Duration { return d/2 + d/2000*time.Duration(randomBelow(1000)) }

// randomBelow avoids math/rand, which in Go 1.19 gives every process the same numbers.
func randomBelow(n int) int { return int(binary.BigEndian.Uint32(randomBytes(4)) % uint32(n)) }

func randomID() string { return hex.EncodeToString(randomBytes(16)) }

func randomBytes(count int) []byte {
	out := make([]byte, count)
	if _, err := rand.Read(out); err != nil {
		panic(err)
	}
	return out
}
