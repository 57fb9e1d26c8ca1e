package kvd

import (
	"context"
	"errors"
	"fmt"
)

// Every error of a request matches exactly one of these two with errors.Is.
var (
	// ErrNotApplied means that the request had no effect and never will.
	ErrNotApplied = errors.New("kvd: not applied")
	// ErrUnknown means that the write may have been applied, or may be applied later.
	ErrUnknown = errors.New("kvd: outcome unknown")
)

// These are reasons for ErrNotApplied.
var (
	ErrUnavailable = errors.New("kvd: no node could serve the request in time")
	ErrNotFound    = errors.New("kvd: not found")
	ErrConflict    = errors.New("kvd: the key has another revision")
	ErrLocked      = errors.New("kvd: held by another client")
	ErrFenced      = errors.New("kvd: the lock or lease is no longer held")
	ErrDeadlock    = errors.New("kvd: the wait for the lock was canceled to resolve a deadlock")
	ErrCompacted   = errors.New("kvd: the changes after the position were discarded")
	ErrTooLarge    = errors.New("kvd: a limit is exceeded")
	ErrDenied      = errors.New("kvd: the login, a certificate or a permission was refused")
	// ErrOtherCluster means that all endpoints belong to another cluster than the one that the client first reached.
	ErrOtherCluster = errors.New("kvd: the endpoints belong to another cluster")
)

// ErrLockLost is the error of Release after a loss. That error is also ErrFenced, and ErrUnknown
// because the work under the lock may have written.
var ErrLockLost = errors.New("kvd: the lock was lost before its release")

// These are results of a lock's Reason, besides the error with which a node refused it.
var (
	ErrReleased = errors.New("kvd: released")
	ErrExpired  = errors.New("kvd: no renewal was confirmed within the TTL")
)

var reasons = map[string]error{
	"NOT_FOUND": ErrNotFound, "CONFLICT": ErrConflict, "LOCKED": ErrLocked, "FENCED": ErrFenced,
	"COMPACTED": ErrCompacted, "TOO_LARGE": ErrTooLarge, "DENIED": ErrDenied, "TLS": ErrDenied,
	"OTHER_CLUSTER": ErrOtherCluster, "DEADLOCK": ErrDeadlock,
}

// Error is the error of a request. If the request's context ended it, it also matches
// that context's error.
type Error struct {
	Code    string // An error code of the protocol, such as FENCED.
	Message string

	unknown     bool
	unavailable bool
	locked      bool  // The context has ended a wait for a lock that another client held.
	isLocal     bool  // The request's guard has refused it.
	received    int64 // The bytes of results that have arrived only in part.
	cause       error
}

func (e *Error) Error() string { return "kvd: " + e.Code + ": " + e.Message }

// Unwrap returns the context's error, or nil.
func (e *Error) Unwrap() error { return e.cause }

// Is supports errors.Is.
func (e *Error) Is(target error) bool {
	if e.unknown {
		return target == ErrUnknown || e.Code == "LOCK_LOST" && (target == ErrLockLost || target == ErrFenced)
	}
	return target == ErrNotApplied || target == reasons[e.Code] ||
		e.unavailable && target == ErrUnavailable || e.locked && target == ErrLocked
}

// named adds the key, prefix or lock of a request to its error. A transaction has no single key.
func (q *request) named(err error) error {
	var failure *Error
	if errors.As(err, &failure) && q.params.hasAny("key", "prefix", "name") {
		failure.Message = fmt.Sprintf("%.200q: %s", q.params.firstKey(), failure.Message)
	}
	return err
}

// canceledError is the error of a call that its context has ended before it sent a request.
func canceledError(ctx context.Context) *Error {
	return &Error{Code: "CANCELED", Message: ctx.Err().Error(), cause: ctx.Err()}
}

// errorDetail is the body of an error response.
type errorDetail struct {
	Error, Message, Outcome string
	Attempt, Stamp          int64
	Slots                   string
	Final                   bool
	RetryAfter              int64  `json:"retry_after_ms"`
	CutOff                  *int64 `json:"cut_off_ms"`
}
