package kvd

import (
	"errors"
	"strconv"
	"strings"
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
	ErrCompacted   = errors.New("kvd: the changes after the position were discarded")
	ErrTooLarge    = errors.New("kvd: a limit is exceeded")
	ErrDenied      = errors.New("kvd: the login, a certificate or a permission was refused")
)

// These are results of a lock's Reason, besides the error with which a node refused it.
var (
	ErrReleased = errors.New("kvd: released")
	ErrExpired  = errors.New("kvd: no renewal was confirmed within the TTL")
)

var reasons = map[string]error{
	"NOT_FOUND": ErrNotFound, "CONFLICT": ErrConflict, "LOCKED": ErrLocked, "FENCED": ErrFenced,
	"COMPACTED": ErrCompacted, "TOO_LARGE": ErrTooLarge, "DENIED": ErrDenied, "TLS": ErrDenied,
}

// Error is the error of a request. If the request's context ended it, it also matches
// that context's error.
type Error struct {
	Code    string // An error code of the protocol, such as FENCED.
	Message string

	unknown     bool
	unavailable bool
	cause       error
}

func (e *Error) Error() string { return "kvd: " + e.Code + ": " + e.Message }

// Unwrap returns the context's error, or nil.
func (e *Error) Unwrap() error { return e.cause }

// Is supports errors.Is.
func (e *Error) Is(target error) bool {
	if e.unknown {
		return target == ErrUnknown
	}
	return target == ErrNotApplied || target == reasons[e.Code] || e.unavailable && target == ErrUnavailable
}

// number returns the number at the start of the message, if the phrase follows it.
func (e *Error) number(phrase string) (int64, bool) {
	digits, _, found := strings.Cut(e.Message, phrase)
	n, err := strconv.ParseInt(digits, 10, 64)
	return n, found && err == nil
}
