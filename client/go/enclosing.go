package kvd

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// This file binds a request to its enclosing locks: those that its context carries, and those
// of `kvctl lock`. kvctl and the Python client have the same rules.

const maxUnder = 16 // The locks in the option under.

var (
	fencePattern   = regexp.MustCompile(`(?s)^(.+):([1-9]\d{0,17})(?:,\d+)?$`)
	heldPattern    = regexp.MustCompile(`^([1-9]\d{0,17}):((?:[0-9a-fA-F]{2})+)(?:,|$)`)
	keyReadMethods = map[string]bool{"kv.get": true, "kv.range": true, "kv.count": true, "kv.watch": true}
	acquireMethods = map[string]bool{"lock.acquire": true, "sem.acquire": true, "election.campaign": true}
)

// held is a lock's name and token. In a list of tokens, any other type is one that only Call's caller knows.
type held struct {
	name  data
	token int64
}

func (h held) MarshalJSON() ([]byte, error) { return json.Marshal([]any{h.name, h.token}) }

// without returns the tokens that are not in others.
func without(tokens, others []any) (rest []any) {
	for _, token := range tokens {
		isOther := false
		for _, other := range others {
			lock, isHeld := other.(held)
			isOther = isOther || isHeld && token == lock
		}
		if !isOther {
			rest = append(rest, token)
		}
	}
	return rest
}

// union appends the tokens of b that a lacks, each once.
func union(a, b []any) []any {
	for i := range b {
		a = append(a, without(b[i:i+1], a)...)
	}
	return a
}

// enclosure is a lock that a context carries.
type enclosure struct {
	*holder
	isOuter bool // The context is that of a nested lock, and outlasts the release of this one.
}

// enclosuresKey is the key of a context's []enclosure, innermost first.
type enclosuresKey struct{}

func enclosuresOf(ctx context.Context) []enclosure {
	locks, _ := ctx.Value(enclosuresKey{}).([]enclosure)
	return locks
}

// withValues is a context that also has the values of another one.
type withValues struct {
	context.Context
	other context.Context
}

func (c withValues) Value(key any) any {
	if value := c.Context.Value(key); value != nil {
		return value
	}
	return c.other.Value(key)
}

// enclose returns a context that carries exactly these locks, and ends with them or with parent.
func enclose(parent context.Context, locks []enclosure) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithValue(parent, enclosuresKey{}, locks))
	for _, lock := range locks {
		lock.attach(&cancel)
	}
	return ctx, func() {
		cancel()
		for _, lock := range locks {
			lock.detach(&cancel)
		}
	}
}

func joined(a, b []enclosure) []enclosure { return append(append([]enclosure{}, a...), b...) }

// attach makes the end of the lock cancel a context, at once if it has ended.
func (e enclosure) attach(cancel *context.CancelFunc) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	if e.reason == nil {
		e.contexts[cancel] = e.contexts[cancel] || !e.isOuter
	} else if e.endsWith(e.reason) {
		(*cancel)()
	}
}

func (e enclosure) detach(cancel *context.CancelFunc) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	delete(e.contexts, cancel)
}

func (e enclosure) endsWith(reason error) bool {
	return reason != nil && !(e.isOuter && reason == ErrReleased)
}

// Unfenced returns a client with the same connections whose calls ignore the enclosing locks,
// whether from their context or from kvctl, and the locks that the client has lost.
func (c *Client) Unfenced() *Client {
	return &Client{transport: c.transport, session: c.session, isUnfenced: true}
}

func (c *Client) enclosures(ctx context.Context) []enclosure {
	if c.isUnfenced {
		return nil
	}
	return enclosuresOf(ctx)
}

// ended returns ErrFenced if a lock has ended the context, even if no timer has canceled it yet.
func (c *Client) ended(ctx context.Context) *Error {
	for _, lock := range c.enclosures(ctx) {
		if lock.endsWith(lock.Reason()) {
			return lock.fencedError(ctx.Err())
		}
	}
	return nil
}

// parseLocks reads a list of kvctl, up to its first invalid item.
func parseLocks(text string) (locks []any, isValid bool) {
	for text != "" {
		item := heldPattern.FindStringSubmatch(text)
		if item == nil {
			return locks, false
		}
		token, _ := strconv.ParseInt(item[1], 10, 64) // The pattern admits only what can be parsed.
		name, _ := hex.DecodeString(item[2])
		locks, text = append(locks, held{data(name), token}), text[len(item[0]):]
	}
	return locks, true
}

// inheritedLocks returns the tokens of the enclosing `kvctl lock` commands, innermost first.
func inheritedLocks() ([]any, error) {
	text := os.Getenv("KVCTL_FENCE")
	if text == "" {
		return nil, nil
	}
	inner := fencePattern.FindStringSubmatch(text)
	if inner == nil {
		return nil, &Error{Code: "BAD_REQUEST",
			Message: fmt.Sprintf("KVCTL_FENCE is %q, not NAME:TOKEN; pass it on as kvctl lock sets it", text)}
	}
	outer, isValid := parseLocks(os.Getenv("KVCTL_OUTER_FENCES"))
	if !isValid {
		return nil, &Error{Code: "BAD_REQUEST", Message: "KVCTL_OUTER_FENCES is malformed; pass it on as kvctl lock sets it"}
	}
	token, _ := strconv.ParseInt(inner[2], 10, 64)
	return append([]any{held{data(inner[1]), token}}, outer...), nil
}

// contextTokens returns the tokens of the context's locks, innermost first.
func (c *Client) contextTokens(ctx context.Context) (tokens []any, err error) {
	for _, lock := range c.enclosures(ctx) {
		if c.token.Load() == nil { // The client must know its cluster, because a token means nothing to another one.
			if _, err := c.call(ctx, request{method: "hello", params: params{}}, &struct{}{}); err != nil {
				return nil, err
			}
		}
		isShared := clusterOf(*c.token.Load()) == clusterOf(*lock.client.token.Load())
		isGivenUp := lock.isOuter && lock.Reason() == ErrReleased
		if isShared && !isGivenUp {
			tokens = append(tokens, lock.held())
		}
	}
	return tokens, nil
}

// callWithin is like call, but within the enclosing locks: the request carries their tokens, and ends with them.
func (c *Client) callWithin(ctx context.Context, q request, out any) (sent time.Time, err error) {
	q.guard = func() *Error { return c.ended(ctx) }
	switch {
	case c.isUnfenced:
		sent, err = c.call(ctx, q, out)
	case acquireMethods[q.method]:
		sent, err = c.callDeclaring(ctx, q, out)
	case (keyReadMethods[q.method] || idemMethods[q.method]) && !q.isContinued:
		sent, err = c.callFenced(ctx, q, out)
	default:
		sent, err = c.call(ctx, q, out)
	}
	return sent, q.named(c.explainCancellation(ctx, err))
}

// callDeclaring sends an acquire with the locks that the caller keeps while it waits, for deadlock detection.
func (c *Client) callDeclaring(ctx context.Context, q request, out any) (time.Time, error) {
	if _, isDeclared := q.params["under"]; isDeclared {
		return c.call(ctx, q, out)
	}
	locks, err := c.contextTokens(ctx)
	if err != nil {
		return time.Time{}, err
	}
	inherited, _ := parseLocks(os.Getenv("KVCTL_UNDER"))
	locks = union(nil, append(locks, inherited...))
	if len(locks) > maxUnder {
		locks = locks[:maxUnder]
	}
	if len(locks) > 0 {
		q.params["under"] = locks
	}
	sent, err := c.call(ctx, q, out)
	if len(locks) > 0 && errors.Is(err, ErrDenied) { // An enclosing lock may be another user's.
		q.params["under"] = []any{}
		return c.call(ctx, q, out)
	}
	return sent, err
}

// callFenced sends a request on keys with its own tokens and the enclosing ones.
func (c *Client) callFenced(ctx context.Context, q request, out any) (time.Time, error) {
	deadline := time.Now().Add(firstOf(q.timeout, c.config.Timeout))
	own, isValid := q.params.fences()
	if !isValid { // Replacing an empty fence would hide that its lock was not acquired.
		return time.Time{}, &Error{Code: "BAD_REQUEST", Message: "the option fence or under is incomplete; pass [name, token]"}
	}
	carried, err := c.contextTokens(ctx)
	if err != nil {
		return time.Time{}, err
	}
	inherited, err := inheritedLocks()
	if err != nil {
		return time.Time{}, err
	}
	tokens := union(union(own, carried), inherited)
	if len(tokens) > 1+maxUnder {
		return time.Time{}, &Error{Code: "TOO_LARGE",
			Message: fmt.Sprintf("%s is within %d locks; nest at most %d", q.method, len(tokens), 1+maxUnder)}
	}
	q.params, q.timeout = q.params.withFences(tokens), longer(until(deadline), 1)
	if q.write {
		q.guard = func() *Error { return c.refusal(ctx, q.params, tokens) }
	}
	sent, err := c.call(ctx, q, out)
	var failure *Error
	if errors.As(err, &failure) && failure.Code == "FENCED" && !failure.isLocal {
		limited, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		leases, _ := q.params.leases()
		err = c.explainRefusal(limited, failure, union(tokens, leases), inherited)
	}
	return sent, err
}

// refusal returns the reason, if there is one, not to send a write with these tokens now.
func (c *Client) refusal(ctx context.Context, p params, tokens []any) *Error {
	if failure := c.ended(ctx); failure != nil {
		return failure
	}
	if failure := c.holds.refusal(tokens); failure != nil {
		if _, isLeased := p.leases(); !isLeased {
			return failure
		}
	}
	return nil
}

// explainRefusal finds the lock whose token a node has refused, which the node does not say.
func (c *Client) explainRefusal(ctx context.Context, failure *Error, tokens, inherited []any) error {
	for _, lock := range c.enclosures(ctx) {
		if lock.verify(ctx) {
			tokens = without(tokens, []any{lock.held()})
		} else if lock.endsWith(lock.Reason()) {
			return lock.fencedError(nil)
		}
	}
	if len(inherited) == 0 {
		return failure
	}
	return inheritedError(tokens)
}

// inheritedError is the refusal of one of these tokens, of which some are from KVCTL_FENCE.
func inheritedError(tokens []any) *Error {
	var names []string
	for _, token := range tokens {
		if lock, isHeld := token.(held); isHeld {
			names = append(names, strconv.Quote(string(lock.name)))
		}
	}
	return &Error{Code: "FENCED", Message: fmt.Sprintf("the token of the lock %s is no longer valid; if this program "+
		"should outlast the kvctl lock that has started it, unset KVCTL_FENCE", strings.Join(names, " or "))}
}

// explainCancellation makes a call that the end of a lock has canceled fail with ErrFenced.
func (c *Client) explainCancellation(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) && errors.Is(err, ErrNotApplied) {
		if failure := c.ended(ctx); failure != nil {
			return failure
		}
	}
	return err
}

// fences returns the tokens in the options fence and under, which Call passes on in any type.
func (p params) fences() (fences []any, isValid bool) {
	var fence []json.RawMessage
	var under [][]json.RawMessage
	if _, hasFence := p["fence"]; hasFence {
		p.decode("fence", &fence)
		if len(fence) == 0 {
			return nil, false
		}
		fences = append(fences, tokenOf(fence))
	}
	if _, hasUnder := p["under"]; hasUnder {
		p.decode("under", &under)
		if under == nil || (fence == nil && len(under) > 0) {
			return nil, false
		}
	}
	for _, other := range under {
		fences = append(fences, tokenOf(other))
	}
	return fences, true
}

// tokenOf converts [name, token] to held. It leaves other forms to the node.
func tokenOf(fields []json.RawMessage) any {
	var lock held
	if len(fields) == 2 && json.Unmarshal(fields[0], &lock.name) == nil && json.Unmarshal(fields[1], &lock.token) == nil {
		return lock
	}
	return fields
}

// withFences returns a copy with these tokens, or p itself if there are none.
func (p params) withFences(fences []any) params {
	if len(fences) == 0 {
		return p
	}
	out := params{}
	for name, value := range p {
		out[name] = value
	}
	out["fence"] = fences[0]
	if len(fences) > 1 {
		out["under"] = fences[1:]
	}
	return out
}

// leases returns the tokens of a write's leased puts, and whether it writes nothing else.
func (p params) leases() (tokens []any, areAll bool) {
	if p["lease"] != nil {
		return []any{p["lease"]}, true
	}
	areAll = true
	for _, op := range append(p.entries("then"), p.entries("else")...) {
		var lease []json.RawMessage
		if len(op) > 3 && json.Unmarshal(op[3], &lease) == nil && lease != nil {
			tokens = append(tokens, tokenOf(lease))
		} else if len(op) > 0 && string(op[0]) != `"get"` && string(op[0]) != `"range"` {
			areAll = false
		}
	}
	return tokens, areAll && len(tokens) > 0
}
