package kvd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

const (
	maxRequests    = 128             // In flight, besides long polls and renewals.
	restTime       = 5 * time.Second // From the failure of an address until a read probes it.
	probeShare     = 200 * time.Millisecond
	maxPause       = 500 * time.Millisecond
	maxCorrections = 8
	maxTruncations = 3 // Later responses do not extend the timeout of a stream.
	never          = 1e6 * time.Hour
)

// These statuses count against an address. BUSY does not: a leader returns it through any node.
var nodeFailures = map[int]bool{0: true, 401: true, 408: true, 500: true, 502: true, 503: true, 504: true}

type request struct {
	method   string
	params   params
	write    bool          // Its outcome can be unknown.
	timeout  time.Duration // 0: the client's.
	wait     time.Duration // The parameter wait_ms, or 0.
	nodeTime time.Duration // The limit of the parameter deadline_ms, or 0.
	maxShare time.Duration // 0: no limit.
	isStream bool          // Its caller repeats it, so it may return before its wait ends.
	attempts *attemptClock // For an acquire or a release.
}

// isLocal reports whether a node that is cut off from the others can serve the request.
func (q *request) isLocal() bool {
	return q.method == "kv.watch" || q.params["level"] == "stale" || q.params["level"] == "session"
}

// retry is the state of a request. It follows the algorithm in docs/protocol.md ("Attempts").
type retry struct {
	request
	*transport
	ctx       context.Context
	out       any
	deadline  time.Time
	waitUntil time.Time
	hold      time.Duration // Extends the deadline once an attempt was sent.
	grace     time.Duration // Lets a node's own timeout arrive, which has a known outcome.

	results        chan *attempt
	open           []*attempt // Oldest first.
	latest         *attempt   // nil once it has ended.
	pauseUntil     time.Time
	pause          time.Duration
	tried, refused map[*address]bool // tried is per round, and includes refused.
	started        int
	corrections    int
	truncations    int
	number         int64           // The option attempt.
	stamp          *stamp          // nil unless the client stamps this write.
	foreign        map[string]bool // The endpoints that belong to another cluster.

	// After a success or a final error no attempt starts, but an open one can replace it.
	success                 *attempt
	final, failure, refusal *Error
	otherCluster            *Error
	stampRefusal            *Error // While it is final, the write waits to get a new stamp.
	isFinalForAll           bool   // final is the outcome of every attempt.
	isAdmitted              bool   // Some node has responded without a refusal.
	wasSent, mayBeApplied   bool
}

// call runs a request, decodes its result into out, and returns when that attempt was sent.
func (t *transport) call(ctx context.Context, q request, out any) (time.Time, error) {
	q.timeout, q.nodeTime = firstOf(q.timeout, t.config.Timeout), firstOf(q.nodeTime, never)
	if end, ok := ctx.Deadline(); ok && q.wait == 0 { // A poll stays open until its context ends.
		q.timeout = shorter(q.timeout, time.Until(end))
	}
	usesIdem := q.write && idemMethods[q.method] && q.params["session"] == nil
	if usesIdem && q.params["idem"] == nil {
		q.params["idem"] = randomID()
	}
	attemptCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &retry{request: q, transport: t, ctx: attemptCtx, out: out,
		deadline: time.Now().Add(q.timeout), waitUntil: time.Now().Add(q.wait),
		grace:   shorter(100*time.Millisecond+q.timeout/100, q.timeout/10),
		results: make(chan *attempt), pause: 20 * time.Millisecond, tried: map[*address]bool{}, refused: map[*address]bool{}}
	if usesIdem && q.params["stamp"] == nil {
		r.stamp = newStamp(&t.times, q.params)
	}
	if q.wait > 0 || q.method == "lock.keepalive" {
		r.run()
	} else if enter(ctx, t.inFlight, q.timeout*4/5) {
		r.run()
		<-t.inFlight
	} else if ctx.Err() == nil {
		r.failure = &Error{Code: "BUSY", Message: fmt.Sprintf("%s timed out behind %d other requests of this client", q.method, maxRequests)}
		sleepUntil(ctx, r.deadline)
	}
	cancel()
	for range r.open {
		a := <-r.results
		if r.success == nil && !r.record(a) && !time.Now().Before(a.overdueAt(time.Now())) {
			t.pool.blame(a.address, "no response in time")
		}
	}
	if r.success != nil {
		return r.success.sent(), nil
	}
	return time.Time{}, r.outcome(errorOf(ctx))
}

func (r *retry) left() time.Duration {
	mayExtend := r.isStream && r.truncations < maxTruncations
	for _, a := range r.open { // A stream has no deadline while a response arrives.
		if t := a.progress.Load(); mayExtend && t != nil && t.moved.Add(r.timeout).After(r.deadline) {
			r.deadline = t.moved.Add(r.timeout)
		}
	}
	if r.wasSent || r.hasUnanswered() {
		return until(r.deadline) + r.hold
	}
	return until(r.deadline)
}

func (r *retry) hasUnanswered() bool {
	for _, a := range r.open {
		if a.mayApply() || a.stamp.Load() > noTime { // One that has its stamp is about to be sent.
			return true
		}
	}
	return false
}

func (r *retry) isDecided() bool {
	if r.final != nil && (!r.write || r.isFinalForAll) {
		return true
	}
	return (r.final != nil || r.success != nil) && !r.hasUnanswered()
}

func (r *retry) run() {
	for isDone := false; !isDone && r.ctx.Err() == nil && r.left() > 0 && !r.isDecided(); {
		delay := r.untilNextStart()
		if delay <= 0 {
			r.advance()
			continue
		}
		timer := time.NewTimer(shorter(delay, r.left()))
		select {
		case <-r.ctx.Done():
		case <-timer.C:
		case a := <-r.results:
			isDone = r.finish(a)
			r.replaceRefusedStamp()
		}
		timer.Stop()
	}
}

func (r *retry) untilNextStart() time.Duration {
	isLate := r.left() < r.grace*3/2 // Such an attempt would only make the outcome unknown.
	isFull := len(r.open) >= 3 && len(r.open) >= r.pool.size()
	if r.final != nil || r.success != nil || isLate || isFull {
		return never
	}
	end := time.Now().Add(r.left())
	if r.latest == nil {
		return time.Until(r.pauseUntil)
	} else if r.isStream {
		end = end.Add(never)
	}
	wait := time.Until(r.pauseUntil)
	for _, a := range r.open {
		wait = longer(wait, time.Until(a.overdueAt(end)))
	}
	return wait
}

// advance starts the next attempt, or ends the round.
func (r *retry) advance() {
	to, untried, isProbe := r.pool.pick(r.tried, r.rest())
	if to != nil {
		r.start(&attempt{address: to, began: time.Now(), share: r.share(untried, isProbe), isProbe: isProbe})
		return
	}
	r.tried = map[*address]bool{}
	for a := range r.refused {
		r.tried[a] = true
	}
	// One node's refusal is not final: its clock may be wrong, or it may lack a new user.
	isConfirmed := !r.isAdmitted && (len(r.refused) > 1 || len(r.login.endpoints) == 1)
	willing, _, _ := r.pool.pick(r.refused, never)
	if r.refusal != nil && (isConfirmed || willing == nil || r.refusal.Code == "COMPACTED") {
		r.final = r.refusal
	}
	r.pauseFor(shorter(r.pause, r.timeout/10))
	r.pause = shorter(2*r.pause, maxPause)
}

func (r *retry) pauseFor(d time.Duration) {
	r.pauseUntil = time.Now().Add(shorter(jitter(d), r.left()/2))
}

// rest returns how long ago an address must have failed for the next attempt to probe it.
func (r *retry) rest() time.Duration {
	switch {
	case r.started > 0 || r.wait > 0 && !r.isStream:
		return never
	case r.isLocal():
		return 4 * restTime
	case r.write:
		return 2 * restTime
	}
	return restTime
}

func (r *retry) share(untried int, isProbe bool) time.Duration {
	left, latency := shorter(r.left(), r.timeout)-r.grace*3/2, time.Duration(r.latency.Load())
	share := longer(shorter(left/time.Duration(untried), r.timeout/3), r.timeout/10)
	share = longer(shorter(share, firstOf(r.maxShare, never)), shorter(latency*3/2, left/2))
	if isProbe {
		return shorter(share, probeShare+3*latency)
	}
	return share
}

func (r *retry) start(a *attempt) {
	if a.isProbe {
		r.waitUntil = a.began
	}
	a.wait = shorter(longer(time.Until(r.waitUntil), 0), r.nodeTime)
	if r.started < r.pool.size() {
		r.hold = shorter(r.hold+a.wait, r.wait)
	}
	a.end = r.deadline.Add(r.hold)
	body, err := r.body()
	if err != nil {
		r.final = &Error{Code: "BAD_REQUEST", Message: err.Error()}
		return
	}
	for _, other := range r.open {
		if other.address == a.address { // Behind a load balancer, only a new connection reaches another node.
			r.pool.closeIdle(a.address)
		}
	}
	r.open, r.latest, r.tried[a.address] = append(r.open, a), a, true
	r.started++
	q := r.request // judge changes the original.
	go func() {
		r.send(r.ctx, a, &q, func(cluster string) []byte { return q.complete(body, a, cluster, r.grace, r.stamp) })
		r.results <- a
	}()
}

// body returns the fields that are known before an attempt has identified its node.
func (r *retry) body() ([]byte, error) {
	p := params{}
	for name, value := range r.params {
		p[name] = value
	}
	delete(p, "deadline_ms")
	if r.stamp != nil {
		delete(p, "stamp")
	}
	if r.wait > 0 {
		p["wait_ms"] = milliseconds(longer(time.Until(r.waitUntil), 1))
	}
	if r.attempts != nil {
		if r.number == 0 || len(r.open) == 0 { // Of overlapping attempts, only one takes effect.
			r.number = r.attempts.next()
		}
		p["attempt"] = r.number
	}
	return json.Marshal(p)
}

// complete adds the other fields to the result of body, at the time of sending.
func (q *request) complete(body []byte, a *attempt, cluster string, grace time.Duration, s *stamp) []byte {
	limit := shorter(shorter(until(a.end)-grace, q.nodeTime), time.Hour)
	text := append(make([]byte, 0, len(body)+100), body[:len(body)-1]...)
	if len(text) > 1 {
		text = append(text, ',')
	}
	if s != nil {
		text = fmt.Appendf(text, `"stamp":%d,`, s.assign(a))
	}
	if _, isGiven := q.params["cluster"]; cluster != "" && !isGiven {
		text = fmt.Appendf(text, `"cluster":%q,`, cluster)
	}
	return fmt.Appendf(text, `"deadline_ms":%d}`, milliseconds(longer(limit, 1)))
}

// finish handles the end of an attempt, and reports whether its success ends the request.
func (r *retry) finish(a *attempt) bool {
	index := 0
	for r.open[index] != a {
		index++
	}
	r.open = append(r.open[:index], r.open[index+1:]...)
	if a == r.latest {
		r.latest = nil
	}
	r.wasSent = r.wasSent || !a.sent().IsZero()
	if !r.record(a) {
		r.judge(a)
		return false
	}
	for _, overtaken := range r.open[:index] {
		if overtaken.address != a.address {
			r.pool.blame(overtaken.address, "no response in time")
		}
	}
	if a.isProbe || !r.isLocal() {
		r.pool.markHealthy(a.address, a.sent())
	}
	if r.wait == 0 {
		r.latency.Store(int64(time.Since(a.began)))
	}
	r.hasReached.Store(true)
	if r.hasUnanswered() && a.lacksResults(r.method, r.params) {
		return false
	}
	// A later attempt may have taken over the wait for a lock. Closing its connection would leave the queue.
	var lock struct{ Place int }
	return index == len(r.open) || json.Unmarshal(a.response, &lock) != nil || lock.Place == 0
}

// record decodes the result of an attempt, or notes its failure and returns false.
func (r *retry) record(a *attempt) bool {
	if a.failure == nil && a.lacksAGroup(r.method, r.params) && (r.mayBeApplied || r.hasUnanswered()) {
		// That group has stored no result, so another copy could delete keys there after the caller has gone on.
		a.failure = &Error{Code: "UNKNOWN", Message: "a group has refused its step; repeat the call", unknown: true}
	}
	if a.failure == nil {
		err := json.Unmarshal(a.response, r.out)
		if err == nil {
			r.success = a
			return true
		}
		a.answer = *noAnswer(err)
	}
	a.failure.Message += fmt.Sprintf(" (%s at %s)", r.method, a.address.endpoint)
	if a.status != 0 || !r.isAdmitted { // A node's error says more than a missing response.
		r.failure = a.failure
	}
	r.mayBeApplied = r.mayBeApplied || r.write && a.mayApply() && a.failure.unknown
	return false
}

// judge decides how the request continues after a failed attempt.
func (r *retry) judge(a *attempt) {
	code := a.failure.Code
	if a.progress.Load() != nil {
		r.truncations++
	}
	if nodeFailures[a.status] && r.ctx.Err() == nil {
		r.pool.blame(a.address, code+": "+a.failure.Message)
	}
	if r.wait > 0 && (code == "TIMEOUT" || code == "UNKNOWN") {
		r.nodeTime = shorter(2*r.nodeTime, never) // A commit takes longer than the poll.
	}
	switch {
	case r.attempts != nil && a.detail.Attempt != 0:
		r.attempts.correct(a.detail.Attempt, code == "BUSY")
		r.number, r.corrections = 0, r.corrections+1
		delete(r.tried, a.address)
		if r.corrections == maxCorrections {
			r.attempts = nil // The nodes' clocks disagree. Mutual exclusion needs none of them.
		}
	case r.stamp != nil && a.detail.Stamp != 0:
		r.judgeStamp(a)
	case code == "OTHER_CLUSTER": // A load balancer may choose a node of the right cluster next time.
		if r.foreign == nil {
			r.foreign = map[string]bool{}
		}
		r.foreign[a.address.endpoint], r.otherCluster = true, a.failure
	case a.status == http.StatusUnauthorized && a.isReused: // A new connection reloads the credentials.
		delete(r.tried, a.address)
	case a.status == http.StatusUnauthorized || code == "TLS" || code == "COMPACTED":
		r.refused[a.address], r.tried[a.address] = true, true
		if r.refusal == nil || code == "COMPACTED" {
			r.refusal = a.failure
		}
	case a.status == http.StatusTooManyRequests || nodeFailures[a.status]:
		r.isAdmitted = r.isAdmitted || a.status != 0
		r.pauseFor(2 * time.Duration(a.detail.RetryAfter) * time.Millisecond)
	case !r.isFinalForAll:
		r.final, r.isFinalForAll = a.failure, a.isFinal()
	}
}

func (r *retry) judgeStamp(a *attempt) {
	r.stamp.noteRefusal(a)
	r.isAdmitted, r.corrections = true, r.corrections+1
	if r.corrections <= maxCorrections { // Later ones wait for the next round.
		delete(r.tried, a.address)
	}
	if a.stamp.Load() != noTime && r.final == nil {
		r.final, r.stampRefusal = a.failure, a.failure
	}
}

// replaceRefusedStamp continues a write whose attempts were all refused. One that may have been
// applied could be applied again with a new stamp, once its result has expired.
func (r *retry) replaceRefusedStamp() {
	if r.final == nil || r.final != r.stampRefusal || r.success != nil || r.mayBeApplied {
		return
	}
	if r.stamp.replace(r.open) {
		r.final = nil
	}
}

// outcome returns the error of the whole request. cause is that of its context, or nil.
func (r *retry) outcome(cause error) *Error {
	failure := r.final
	if failure == nil && !r.isAdmitted && cause != context.Canceled {
		failure = r.refusal
	}
	if failure == nil && !r.isAdmitted && cause != context.Canceled {
		r.failure = firstOf(r.otherCluster, r.failure)
		// While an endpoint is merely down, the client's cluster may return there.
		if len(r.foreign) == len(r.login.endpoints) {
			failure = r.failure
		}
	}
	if failure == nil {
		failure = firstOf(r.failure, &Error{Code: "CONNECT", Message: r.method + " was not sent"})
		failure.unavailable = cause == nil
		if reasons[failure.Code] != nil {
			failure.Code = "CONNECT" // Only some nodes refused the request.
		}
		if cause != nil && failure.Code == "CONNECT" {
			failure.Code, failure.Message = "CANCELED", cause.Error()+": "+failure.Message
		}
	}
	failure.cause, failure.unknown = cause, r.mayBeApplied && !r.isFinalForAll
	if failure.unknown {
		failure.Message = "the write may have been applied; its last attempt got " + failure.Code + ": " + failure.Message
		failure.Code = "UNKNOWN"
	}
	return failure
}
