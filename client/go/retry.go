package kvd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const (
	restTime       = 5 * time.Second        // From the failure of an address until a read probes it.
	probeShare     = 200 * time.Millisecond // With three latencies, the time in which a healthy node responds.
	firstPause     = 20 * time.Millisecond
	maxSetbacks    = 3 // A request with this many counts as stalled.
	maxPause       = 500 * time.Millisecond
	maxCorrections = 8
	maxTruncations = 3 // Later responses do not extend the timeout of a stream.
	callersIdemTTL = 24 * time.Hour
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
	serves   *check        // nil unless this is the read of a check.
	guard    func() *Error // If set, each attempt calls it, and its error stops the request.

	isContinued  bool // An earlier request of its stream has shown the tokens of the enclosing locks.
	takesMsgpack bool // The result is decoded into a reply.
}

func (q *request) isPoll() bool { return q.wait > 0 || q.serves != nil }

// isLocal reports whether a node that is cut off from the others can serve the request.
func (q *request) isLocal() bool {
	isWeak := q.method == "kv.watch" || q.params["level"] == "stale" || q.params["level"] == "session"
	return isWeak && q.params["fence"] == nil
}

// retry is the state of a request. It follows the algorithm in docs/failover.md ("Attempts").
type retry struct {
	request
	*transport
	ctx       context.Context
	out       any
	deadline  time.Time
	waitUntil time.Time
	hold      time.Duration // Extends the deadline once an attempt was sent.
	text      []byte        // The fields that are the same in all attempts, without the closing brace.
	check     *check        // Precedes the next attempt of a large request.

	admission            *admission
	hasPlace, wasStalled bool
	setbacks, expiries   int
	declined             map[*address]bool
	declines             []*attempt // Of this round.

	results        chan *attempt
	open           []*attempt // Oldest first.
	latest         *attempt   // nil once it has ended.
	pauseUntil     time.Time
	pause          time.Duration
	tried, refused map[*address]bool // tried is per round, and includes refused.
	started        int
	corrections    int
	truncations    int
	received       int64           // The bytes of the truncated results.
	number         int64           // The option attempt.
	stamp          *stamp          // nil unless the client stamps this write.
	foreign        map[string]bool // The endpoints that belong to another cluster.

	// After a success or a final error no attempt starts, but an open one can replace it.
	success                 *attempt
	final, failure, refusal *Error
	otherCluster            *Error
	lostResults             *Error // The write was applied, so no other error is its outcome.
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
	isIdentified := q.write && idemMethods[q.method] && q.params["session"] == nil
	_, hasIdem := q.params["idem"] // The node refuses nil.
	if isIdentified && hasIdem && !q.params.hasAny("idem_ttl_ms", "stamp") {
		q.params["idem_ttl_ms"] = milliseconds(callersIdemTTL) // A node assumes it only for a request without a stamp.
	}
	if isIdentified && !hasIdem {
		if w := t.writers.take(&q); w != nil {
			defer t.writers.giveBack(w)
			w.number(&q)
		} else {
			q.params["idem"] = orderedID(time.Now())
		}
	}
	_, q.takesMsgpack = out.(*reply)
	now := time.Now()
	r := &retry{request: q, transport: t, ctx: ctx, out: out, deadline: now.Add(q.timeout), waitUntil: now.Add(q.wait),
		admission: t.admissions.of(&q), results: make(chan *attempt), pause: firstPause,
		tried: map[*address]bool{}, refused: map[*address]bool{}, declined: map[*address]bool{}}
	if isIdentified && q.params["stamp"] == nil {
		r.stamp = newStamp(&t.times, q.params)
	}
	if err := r.encode(); err != nil {
		return time.Time{}, &Error{Code: "BAD_REQUEST", Message: err.Error()}
	}
	if r.hasPlace = r.admission.enter(ctx, q.timeout*4/5, false); r.hasPlace {
		r.run()
		r.leavePlace()
	} else if ctx.Err() == nil {
		r.failure = &Error{Code: "BUSY", Message: q.method + " timed out behind other requests of this client"}
		sleepUntil(ctx, r.deadline)
	}
	r.endCheck()
	for _, a := range r.open {
		a.abandon()
	}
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

// grace lets a node's own timeout arrive, which has a known outcome.
func (r *retry) grace() time.Duration {
	return shorter(100*time.Millisecond+r.timeout/100, r.timeout/10) + shorter(time.Duration(r.roundTrip.Load()), r.timeout/4)
}

func (t *transport) prompt() time.Duration {
	return probeShare + 3*longer(time.Duration(t.latency.Load()), time.Duration(t.roundTrip.Load()))
}

func (r *retry) hasUnanswered() bool {
	for _, a := range r.open {
		if a.mayApply() || a.stamp.Load() != 0 { // One that has its stamp is about to be sent.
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
		if len(r.open) == 0 && r.check == nil {
			isDone = !r.stepAside(delay)
			continue
		}
		var checked chan struct{}
		if r.check != nil && time.Until(r.check.until) > 0 {
			checked = r.check.done
		}
		timer := time.NewTimer(shorter(delay, r.left()))
		select {
		case <-checked:
			r.check.until = time.Now()
		case <-r.ctx.Done():
		case <-timer.C:
		case a := <-r.results:
			isDone = r.finish(a)
			if len(r.declined) > 0 && r.admission.hasQueue() {
				r.abandonSilentAttempts()
			}
			r.replaceRefusedStamp()
		}
		timer.Stop()
	}
}

func (r *retry) leavePlace() {
	if r.hasPlace {
		r.hasPlace = false
		r.admission.leave(r.wasStalled)
	}
}

// stepAside pauses without a place, and reports whether the request has one again.
func (r *retry) stepAside(pause time.Duration) bool {
	r.leavePlace()
	now, left := time.Now(), r.left()
	if r.setbacks < maxSetbacks {
		sleepUntil(r.ctx, now.Add(shorter(pause, left)))
	} else {
		turn := r.admission.stallTime()
		if lastChance := left - r.timeout/5; lastChance > 0 {
			turn = shorter(turn, lastChance)
		}
		r.wasStalled = true
		r.admission.stall(r.ctx, now.Add(shorter(longer(pause, turn), left)))
	}
	r.pauseUntil = now
	r.hasPlace = r.left() > 0 && r.admission.enter(r.ctx, r.left(), r.wasStalled)
	return r.hasPlace
}

// abandonSilentAttempts ends the attempts that would keep the place of a request for an
// unavailable group until its deadline.
func (r *retry) abandonSilentAttempts() {
	if !r.mayExpireEarly(&r.request) || r.final != nil || r.success != nil {
		return
	}
	for _, a := range r.open {
		isOverdue := time.Now().After(a.overdueAt(time.Now())) && time.Since(a.began) > r.timeout/10
		if isOverdue && r.hasFallback(a.address) {
			a.abandon()
		}
	}
}

// maxHold returns how long a node may hold an attempt, so that others get a place.
func (r *retry) maxHold(q *request, expiries int) time.Duration {
	hold := r.admission.holdTime(r.prompt()*longer(time.Duration(expiries), 1), q.timeout)
	if hold < never && r.mayExpireEarly(q) {
		return hold
	}
	return never
}

// mayExpireEarly reports whether the retry of an attempt that is cut short returns all that
// the attempt would have.
func (r *retry) mayExpireEarly(q *request) bool {
	if r.isLarge() || q.method == "kv.getset" || q.method == "kv.delrange" {
		return false
	}
	if q.method == "kv.txn" && q.write {
		return !q.params.hasReads()
	}
	kind, _, _ := strings.Cut(q.method, ".")
	return contains([]string{"kv", "lock", "sem", "election"}, kind)
}

func (r *retry) untilNextStart() time.Duration {
	isLate := r.left() < r.grace()*3/2 // Such an attempt would only make the outcome unknown.
	isFull := len(r.open) >= 3 && len(r.open) >= r.pool.size()
	if r.final != nil || r.success != nil || isLate || isFull {
		return never
	}
	if r.check != nil {
		return time.Until(r.check.until)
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
	switch {
	case to == nil:
		r.endCheck()
		r.endRound()
	case r.isLarge():
		r.advanceLarge(to, untried)
	case r.serves != nil:
		r.startAsCheck(to)
	case isProbe || r.hasFallback(to):
		r.start(&attempt{address: to, share: shorter(r.share(untried), r.prompt()), isProbe: isProbe})
	case r.hasReached.Load(): // A node that has not even reported its timeout is silent.
		r.start(&attempt{address: to, share: shorter(r.share(untried), r.maxHold(&r.request, r.expiries)+r.prompt())})
	default:
		r.start(&attempt{address: to, share: r.share(untried)})
	}
}

func (r *retry) isLarge() bool { return len(r.text) > largeBody }

func (r *retry) isOpenAt(to *address) bool {
	for _, a := range r.open {
		if a.address == to {
			return true
		}
	}
	return false
}

// hasFallback reports whether another address has declined the request, and so must be asked again soon.
func (r *retry) hasFallback(to *address) bool {
	for other := range r.declined {
		if other != to && !r.isOpenAt(other) {
			return true
		}
	}
	return false
}

// isWorthAsking keeps the requests for an unavailable group from piling up at a silent
// address, each with its place. It also sets a.reconnects.
func (r *retry) isWorthAsking(a *attempt) bool {
	if r.hasFallback(a.address) && r.isOpenAt(a.address) {
		return false
	}
	isQuiet := r.pool.isQuiet(a.address)
	if isQuiet || r.declined[a.address] { // Behind a load balancer, only a new connection reaches another node.
		a.reconnects = r.pool.useSpare(a.address)
	}
	return a.reconnects || !isQuiet
}

func (r *retry) endRound() {
	r.tried, r.declines = map[*address]bool{}, nil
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
	case r.started > 0 || r.isLarge() || r.serves != nil || r.wait > 0 && !r.isStream:
		return never
	case r.isLocal():
		return 4 * restTime
	case r.write:
		return 2 * restTime
	}
	return restTime
}

func (r *retry) share(untried int) time.Duration {
	left, latency := shorter(r.left(), r.timeout)-r.grace()*3/2, time.Duration(r.latency.Load())
	share := longer(shorter(left/time.Duration(untried), r.timeout/3), r.timeout/10)
	return longer(shorter(share, firstOf(r.maxShare, never)), shorter(latency*3/2, left/2))
}

// start makes an attempt, or passes its address over for this round.
func (r *retry) start(a *attempt) {
	r.tried[a.address] = true
	if len(r.declined) > 0 && !r.isWorthAsking(a) {
		return
	}
	a.began, a.expiries, a.guard = time.Now(), r.expiries, r.guard
	if a.isProbe {
		r.waitUntil = a.began
	}
	a.wait = shorter(longer(time.Until(r.waitUntil), 0), r.nodeTime)
	if r.started < r.pool.size() {
		r.hold = shorter(r.hold+a.wait, r.wait)
	}
	a.end = r.deadline.Add(r.hold)
	if r.isOpenAt(a.address) { // Behind a load balancer, only a new connection reaches another node.
		r.pool.closeIdle(a.address)
	}
	fields := r.attemptFields()
	r.open, r.latest = append(r.open, a), a
	r.started++
	q := r.request // judge changes the original.
	ctx, cancel := context.WithCancel(r.ctx)
	a.cancel = cancel
	go func() {
		defer cancel()
		r.send(ctx, a, func(cluster string) post {
			return post{method: q.method, body: r.text, ending: r.complete(fields, &q, a, cluster), takesMsgpack: q.takesMsgpack}
		})
		r.results <- a
	}()
}

// encode sets r.text.
func (r *retry) encode() (err error) {
	r.text = append(make([]byte, 0, 256), '{')
	for name, value := range r.params {
		if r.isPerAttempt(name) {
			continue
		}
		if r.text, err = appendField(r.text, name, value); err != nil {
			return err
		}
	}
	return nil
}

// isPerAttempt reports whether attemptFields or complete sets a field.
func (r *retry) isPerAttempt(name string) bool {
	switch name {
	case "stamp":
		return r.stamp != nil
	case "wait_ms":
		return r.wait > 0
	case "attempt":
		return r.attempts != nil
	}
	return name == "deadline_ms"
}

// attemptFields returns the fields of an attempt that are known before it has identified its node.
func (r *retry) attemptFields() []byte {
	text := make([]byte, 0, 160)
	if r.wait > 0 {
		text = appendNumber(text, "wait_ms", milliseconds(longer(time.Until(r.waitUntil), 1)))
	}
	if r.attempts != nil {
		if r.number == 0 || len(r.open) == 0 { // Of overlapping attempts, only one takes effect.
			r.number = r.attempts.next()
		}
		text = appendNumber(text, "attempt", r.number)
	}
	return text
}

// complete adds the other fields to the result of attemptFields, at the time of sending. It runs in
// the attempt's goroutine, so it reads only q and the constant fields of r.
func (r *retry) complete(text []byte, q *request, a *attempt, cluster string) []byte {
	if r.stamp != nil {
		text = appendNumber(text, "stamp", r.stamp.assign(a))
	}
	if _, isGiven := q.params["cluster"]; !isGiven {
		text, _ = appendField(text, "cluster", cluster) // Any string can be encoded.
	}
	if _, isGiven := q.params["fail_fast"]; !isGiven {
		text = append(text, `"fail_fast":true,`...)
	}
	limit := shorter(shorter(until(a.end)-r.grace(), q.nodeTime), time.Hour)
	limit = shorter(limit, r.maxHold(q, a.expiries))
	if q.wait == 0 {
		a.hold = limit
	}
	text = appendNumber(text, "deadline_ms", milliseconds(longer(limit, 1)))
	text[len(text)-1] = '}' // Replaces the last comma.
	return text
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
	if r.serves != nil {
		r.serves.note(a)
	}
	if !r.record(a) {
		r.judge(a)
		return false
	}
	for _, overtaken := range r.open[:index] {
		if overtaken.address != a.address {
			r.pool.blame(overtaken.address, "no response in time")
		}
	}
	for _, other := range r.declines { // While no address serves a group, that says nothing about any of them.
		if other.address != a.address {
			r.pool.demote(other.address, other.failure.Code+": "+other.failure.Message)
		}
	}
	if r.wasStalled {
		r.admission.noteRecovery()
	}
	if a.isProbe || !r.isLocal() {
		r.pool.markHealthy(a.address, a.sent())
	}
	if !r.isLocal() && !r.isLarge() && r.wait == 0 { // A like request will probe.
		r.pool.noteLeader(a.address, a.leader)
	}
	if t := a.progress.Load(); r.wait == 0 && r.isStream && t != nil { // Its transfer may take any time.
		r.latency.Store(int64(t.began.Sub(a.began)))
	} else if r.wait == 0 {
		r.latency.Store(int64(time.Since(a.began)))
	}
	r.hasReached.Store(true)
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
		err := a.decode(r.out)
		if result, isRelease := r.out.(*releaseReply); isRelease {
			result.mayBeRepeated = r.mayBeApplied || r.hasUnanswered()
		}
		if err == nil {
			r.success = a
			return true
		}
		a.answer = *noAnswer(err)
	}
	if a.failure.isLocal {
		return false
	}
	if t := a.progress.Load(); t != nil && t.isResponse {
		r.received += t.count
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
	if a.failure.isLocal { // The open attempts still decide the outcome.
		r.final = firstOf(r.final, a.failure)
		return
	}
	if a.hasLostResults() { // An open attempt may still have the results.
		r.lostResults = a.failure
		r.final = a.failure
		return
	}
	code := a.failure.Code
	if a.progress.Load() != nil {
		r.truncations++
	}
	if nodeFailures[a.status] && !a.isDeclined && r.ctx.Err() == nil {
		r.pool.blame(a.address, code+": "+a.failure.Message)
	}
	if r.wait > 0 && (code == "TIMEOUT" || code == "UNKNOWN") {
		r.nodeTime = shorter(2*r.nodeTime, never) // A commit takes longer than the poll.
	}
	if a.status == 0 && !r.isAdmitted && !r.isPoll() {
		r.setbacks++
	}
	switch {
	case a.isDeclined:
		r.judgeDecline(a)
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

func (r *retry) judgeDecline(a *attempt) {
	r.declined[a.address], r.declines = true, append(r.declines, a)
	r.isAdmitted, r.setbacks = true, r.setbacks+1
	if a.detail.CutOff == nil { // The next node would hold it too, so the place goes to another request first.
		r.setbacks, r.expiries = maxSetbacks, r.expiries+1
		r.pauseFor(firstPause)
	}
}

func (r *retry) judgeStamp(a *attempt) {
	r.stamp.noteRefusal(a)
	r.isAdmitted, r.corrections = true, r.corrections+1
	if r.corrections <= maxCorrections { // Later ones wait for the next round.
		delete(r.tried, a.address)
	}
	if r.final == nil {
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
	if r.lostResults != nil {
		return r.lostResults
	}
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
	failure.received = r.received
	failure.cause, failure.unknown = cause, r.mayBeApplied && !r.isFinalForAll
	if failure.unknown {
		failure.Message = "the write may have been applied; its last attempt got " + failure.Code + ": " + failure.Message
		failure.Code = "UNKNOWN"
	}
	return failure
}
