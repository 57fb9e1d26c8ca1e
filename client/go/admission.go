package kvd

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"time"
)

// This file bounds the requests of a client that are in flight or retrying. See
// docs/failover.md ("Unavailable groups").

const (
	maxRequests, maxReleases = 128, 64               // In flight.
	retrySpacing             = 20 * time.Millisecond // Between the retries of all stalled requests.
)

// admission has the places of one kind of request, and those of its requests that no node can serve now.
type admission struct {
	places   chan struct{} // Has an element for each request in flight; nil if there is no limit.
	retries  chan struct{} // Has an element for each stalled request that may have a place.
	callers  atomic.Int64  // Those that have a place or wait for one.
	stalled  atomic.Int64
	recovery chan struct{} // Each stalled request receives from it.
}

func newAdmission(places int) *admission {
	a := &admission{recovery: make(chan struct{})}
	if places > 0 {
		a.places, a.retries = make(chan struct{}, places), make(chan struct{}, places/4)
	}
	return a
}

// enter takes a place, unless ctx or the time ends first.
func (a *admission) enter(ctx context.Context, limit time.Duration, wasStalled bool) bool {
	if a.places == nil {
		return true
	}
	end := time.Now().Add(limit)
	if wasStalled && !enter(ctx, a.retries, limit) {
		return false
	}
	a.callers.Add(1)
	if enter(ctx, a.places, time.Until(end)) {
		return true
	}
	a.callers.Add(-1)
	if wasStalled {
		<-a.retries
	}
	return false
}

func (a *admission) leave(wasStalled bool) {
	if a.places == nil {
		return
	}
	a.callers.Add(-1)
	<-a.places
	if wasStalled {
		<-a.retries
	}
}

func (a *admission) hasQueue() bool { return a.callers.Load() > int64(cap(a.places)) }

// holdTime returns how long a node may hold an attempt. This falls from timeout to least as the places fill.
func (a *admission) holdTime(least, timeout time.Duration) time.Duration {
	if a.places == nil || least >= timeout {
		return never
	}
	free := math.Max(1-float64(a.callers.Load())/float64(cap(a.places)), 0)
	if free >= 0.75 {
		return never
	}
	return time.Duration(float64(least) * math.Pow(float64(timeout)/float64(least), free/0.75))
}

// stallTime returns the pause that keeps the rate of retries independent of the number of stalled requests.
func (a *admission) stallTime() time.Duration {
	mean := time.Duration(a.stalled.Load()) * retrySpacing
	return 2*jitter(mean) - mean/2
}

// stall pauses until end, or until noteRecovery chooses this request.
func (a *admission) stall(ctx context.Context, end time.Time) {
	a.stalled.Add(1)
	defer a.stalled.Add(-1)
	timer := time.NewTimer(until(end))
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-a.recovery:
	}
}

// noteRecovery reports that a stalled request was served. If its group was theirs too, the
// others follow within a few round trips.
func (a *admission) noteRecovery() {
	for i := 0; i < 2; i++ {
		select {
		case a.recovery <- struct{}{}:
		default:
		}
	}
}

// admissions lets each kind of request wait only for its own kind.
type admissions struct{ requests, releases, polls, renewals *admission }

func newAdmissions() admissions {
	return admissions{newAdmission(maxRequests), newAdmission(maxReleases), newAdmission(0), newAdmission(0)}
}

func (a *admissions) of(q *request) *admission {
	switch {
	case q.isPoll():
		return a.polls
	case q.method == "lock.keepalive":
		return a.renewals
	case strings.HasSuffix(q.method, ".release") || strings.HasSuffix(q.method, ".resign"):
		return a.releases
	}
	return a.requests
}
