package kvd

import (
	"math"
	"sync/atomic"
	"time"
)

// Freshness holds the age of one followed copy. Its zero value is ready for Track, and any
// goroutine may read it.
type Freshness struct{ confirmedAt atomic.Pointer[time.Time] }

// Track makes FollowWith and FollowChanges keep f up to date.
func Track(f *Freshness) Option { return func(p params) { p["track"] = f } }

// Age bounds the staleness of the last version that the callback has returned nil for: it has
// every write that was acknowledged longer ago. Before the first one, Age is the largest Duration.
func (f *Freshness) Age() time.Duration {
	if at := f.confirmedAt.Load(); at != nil {
		return -until(*at)
	}
	return math.MaxInt64
}
