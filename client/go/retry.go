package kvd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

const (
	responseGrace   = 100 * time.Millisecond // Lets a node's own timeout arrive.
	minPatience     = 10 * time.Millisecond
	minPollPatience = 500 * time.Millisecond
	trialPatience   = 200 * time.Millisecond
	maxPause        = 500 * time.Millisecond
	maxCorrections  = 8
)

var (
	// These errors are the outcome of every attempt of a write, not only of the last one.
	finalCodes = map[string]bool{"BAD_REQUEST": true, "OVERFLOW": true, "TOO_LARGE": true, "CROSS_SLOT": true}
	// These statuses count against an address. BUSY does not: a leader returns it through any node.
	nodeFailures = map[int]bool{0: true, 401: true, 408: true, 500: true, 502: true, 503: true, 504: true}
)

type request struct {
	method  string
	params  params
	write   bool          // Its outcome can be unknown.
	timeout time.Duration // 0: the client's.
	wait    time.Duration // How much longer a node may hold the request.
	// A poll is repeated by its caller since this time. Its wait is shortened to fit the
	// context, and sent as the parameter waitName.
	since    time.Time
	waitName string
	attempts *attemptClock // For an acquire or a release.
}

// provesHealth is false if a node that is cut off from the others can serve the request.
func (r *request) provesHealth() bool {
	return r.method != "kv.watch" && r.params["level"] != "stale" && r.params["level"] != "session"
}

// isShort reports whether ctx ends too soon to tell a poll that waits from a silent node.
// The caller then asks without waiting first.
func isShort(ctx context.Context) bool {
	end, ok := ctx.Deadline()
	return ok && time.Until(end) < 3*minPollPatience
}

// retry is the state of a request. It asks the addresses in rounds, with a pause between
// them. The next attempt starts when the latest one fails or has used its share of the
// time, its patience. The earlier attempt continues, so a slow node can still succeed.
type retry struct {
	request
	*transport
	ctx      context.Context
	deadline time.Time     // Of the timeout; the context may end sooner.
	budget   time.Duration // All the time that the caller allows.
	waited   map[*address]time.Duration

	results  chan *attempt
	inFlight int
	latest   *attempt  // nil once it has failed or used its patience.
	next     time.Time // When the next attempt starts.
	pause    time.Duration

	tried, blamed, refused map[*address]bool // tried is per round.
	failure, refusal       *Error
	corrections            int
	isAdmitted             bool // Some node has responded without a refusal.
	mayBeApplied           bool
}

// call runs a request, decodes its result into out, and returns when that attempt began.
func (t *transport) call(ctx context.Context, q request, out any) (time.Time, error) {
	if q.timeout == 0 {
		q.timeout = t.config.Timeout
	}
	if q.write && idemMethods[q.method] && q.params["idem"] == nil && q.params["session"] == nil {
		q.params["idem"] = randomID()
	}
	attemptCtx, cancel := context.WithCancel(ctx)
	r := &retry{request: q, transport: t, ctx: attemptCtx, deadline: time.Now().Add(q.timeout),
		results: make(chan *attempt), next: time.Now(), pause: 20 * time.Millisecond, waited: map[*address]time.Duration{},
		tried: map[*address]bool{}, blamed: map[*address]bool{}, refused: map[*address]bool{}}
	r.budget = r.left()
	success, failure := r.run(out)
	for cancel(); r.inFlight > 0; r.inFlight-- {
		if a := <-r.results; success == nil && r.record(a, out) {
			success = a
		}
	}
	if success != nil {
		if t.hasReached.Store(true); q.provesHealth() {
			t.pool.markHealthy(success.address)
		}
		return success.began, nil
	}
	if failure == nil {
		failure = r.timedOut(ctx.Err())
	}
	if failure.unknown = r.mayBeApplied && !finalCodes[failure.Code]; failure.unknown {
		failure.Message = "the write may have been applied; its last attempt got " + failure.Code + ": " + failure.Message
		failure.Code = "UNKNOWN"
	}
	return time.Time{}, failure
}

// left returns the time for further attempts. A poll stays open until its context ends.
func (r *retry) left() time.Duration {
	if end, ok := r.ctx.Deadline(); ok && r.wait == 0 {
		return shorter(until(r.deadline), time.Until(end))
	}
	return until(r.deadline)
}

// run returns the attempt that succeeded, a final error, or neither if the time is over.
func (r *retry) run(out any) (success *attempt, final *Error) {
	for final == nil && r.ctx.Err() == nil && (r.inFlight > 0 || until(r.deadline) > 0) {
		if time.Until(r.next) <= 0 {
			final = r.advance()
			continue
		}
		timer := time.NewTimer(time.Until(r.next))
		select {
		case <-r.ctx.Done():
		case <-timer.C:
		case a := <-r.results:
			timer.Stop()
			if r.inFlight--; r.record(a, out) {
				return a, nil
			}
			final = r.judge(a)
		}
		timer.Stop()
	}
	return nil, final
}

// advance starts the next attempt or ends the round. It may return a final error.
func (r *retry) advance() *Error {
	if r.latest != nil {
		r.blame(r.latest.address, "no response in time")
		r.leaveLatest()
	}
	if r.left() <= shorter(responseGrace, r.budget/10) || r.budget <= 0 {
		// Such a late attempt would only make the outcome unknown.
		r.next = time.Now().Add(longer(r.left(), minPatience))
		return nil
	}
	// A trial can make a write's outcome unknown, so only an Ordered client risks that.
	mayTry := len(r.tried) == 0 && r.wait == 0 && r.provesHealth() && (!r.write || r.config.Ordered)
	if to, untried, isTrial := r.pool.pick(r.tried, mayTry); to != nil {
		return r.start(to, untried, isTrial)
	}
	// One node's refusal is not final: its clock may be wrong, or it may lack a new user.
	if r.refusal != nil && (r.refusal.Code == "COMPACTED" || !r.isAdmitted && (len(r.refused) > 1 || len(r.login.endpoints) == 1)) {
		return r.refusal
	}
	r.tried = map[*address]bool{}
	for a := range r.refused {
		r.tried[a] = true
	}
	if to, _, _ := r.pool.pick(r.tried, false); to == nil {
		return r.refusal
	}
	r.next = time.Now().Add(shorter(jitter(shorter(r.pause, r.budget/10)), r.left()/2))
	r.pause = shorter(2*r.pause, maxPause)
	return nil
}

// shares returns how long the next attempt may be held, and its patience.
func (r *retry) shares(untried int) (wait, patience time.Duration) {
	patience = longer(shorter(r.budget/3, r.left()/time.Duration(untried)), minPatience)
	if end, ok := r.ctx.Deadline(); ok && r.wait > 0 && r.waitName != "" {
		share := longer(shorter(end.Sub(r.since)/3, end.Sub(r.since)/time.Duration(untried+len(r.tried))), minPollPatience)
		wait = shorter(r.wait, share/2)
		return wait, shorter(share, wait+patience)
	}
	return r.wait, r.wait + patience
}

func (r *retry) start(to *address, untried int, isTrial bool) *Error {
	now := time.Now()
	wait, patience := r.shares(untried)
	if isTrial {
		patience = shorter(patience, trialPatience)
	}
	limit := longer(shorter(r.timeout/3, r.left()), 2*minPatience)
	p := params{"deadline_ms": milliseconds(shorter(wait+limit-shorter(responseGrace, limit/5), time.Hour))}
	for name, value := range r.params {
		p[name] = value
	}
	if r.waitName != "" {
		p[r.waitName] = milliseconds(wait)
	}
	if r.attempts != nil {
		r.attempts.stamp(p)
	}
	body, err := json.Marshal(p)
	if err != nil {
		return &Error{Code: "BAD_REQUEST", Message: err.Error()}
	}
	a := &attempt{address: to, began: now, end: now.Add(wait + limit + responseGrace), needsNew: r.blamed[to]}
	r.latest, r.next, r.tried[to] = a, now.Add(patience), true
	r.inFlight++
	go func() {
		r.send(r.ctx, a, r.method, body)
		r.results <- a
	}()
	return nil
}

// record decodes the result of an attempt, or notes its failure and returns false.
func (r *retry) record(a *attempt, out any) bool {
	if a.failure == nil {
		err := json.Unmarshal(a.response, out)
		if err == nil {
			return true
		}
		a.fail(err)
	}
	r.failure = a.failure
	r.failure.Message += fmt.Sprintf(" (%s at %s)", r.method, a.address.endpoint)
	r.mayBeApplied = r.mayBeApplied || r.write && a.failure.unknown
	return false
}

// judge handles a failed attempt, and returns its error if that is final.
func (r *retry) judge(a *attempt) *Error {
	if a == r.latest {
		r.leaveLatest()
		if nodeFailures[a.status] && r.ctx.Err() == nil {
			r.blame(a.address, a.failure.Code+": "+a.failure.Message)
		}
	}
	switch code := a.failure.Code; {
	case r.attempts != nil && r.corrections < maxCorrections && r.attempts.correct(a.failure, r.corrections):
		r.corrections++
		delete(r.tried, a.address)
	case a.status == http.StatusUnauthorized && a.isReused: // A new connection reloads the credentials.
		delete(r.tried, a.address)
	case a.status == http.StatusUnauthorized || code == "TLS" || code == "COMPACTED":
		if r.refused[a.address] = true; r.refusal == nil || code == "COMPACTED" {
			r.refusal = a.failure
		}
	case a.status == http.StatusTooManyRequests:
		r.isAdmitted = true
		if ms, ok := a.failure.number(" ms:"); ok { // An overloaded group asks for this delay.
			r.next = time.Now().Add(shorter(jitter(2*time.Duration(ms)*time.Millisecond), r.left()/2))
			r.latest = nil
		}
	case nodeFailures[a.status]:
		r.isAdmitted = r.isAdmitted || a.status != 0
	default:
		return a.failure
	}
	return nil
}

// leaveLatest makes the next attempt due. An attempt's wait does not count toward the
// timeout, once for each address.
func (r *retry) leaveLatest() {
	waited := shorter(time.Since(r.latest.began), r.wait-r.waited[r.latest.address])
	r.waited[r.latest.address] += waited
	r.deadline, r.latest, r.next = r.deadline.Add(waited), nil, time.Now()
}

func (r *retry) blame(a *address, why string) {
	r.blamed[a] = true
	r.pool.blame(a, why)
}

// timedOut returns the error after the timeout, or after the context ended with cause.
func (r *retry) timedOut(cause error) *Error {
	if r.refusal != nil && !r.isAdmitted && cause != context.Canceled {
		r.refusal.cause = cause
		return r.refusal
	}
	failure := r.failure
	if failure == nil {
		failure = &Error{Code: "CONNECT", Message: r.method + " was not sent"}
	} else if reasons[failure.Code] != nil {
		failure.Code = "CONNECT" // Only some nodes refused the request.
	}
	if failure.cause, failure.unavailable = cause, cause == nil; cause != nil && failure.Code == "CONNECT" {
		failure.Code, failure.Message = "CANCELED", cause.Error()+": "+failure.Message
	}
	return failure
}
