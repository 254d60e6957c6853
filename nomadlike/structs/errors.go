package structs

import (
	"errors"
	"fmt"
)

// Kind classifies an error, from its origin to the status of the HTTP response. Kinds are sent over
// RPC as numbers, so new ones must be added at the end.
type Kind uint8

// Kinds of errors. server/httpapi maps each to an HTTP status.
const (
	KindInternal     Kind = iota // a bug or an unexpected failure
	KindNotFound                 // does not exist or is not visible to the caller
	KindConflict                 // not possible in the current state of the entity
	KindInvalid                  // the request is wrong; a retry fails, too
	KindQuota                    // exceeds the quota of the project or user
	KindNoCapacity               // not enough capacity on any host or disk
	KindUnavailable              // not possible at the moment; a retry may succeed
	KindForbidden                // visible to the caller, but not allowed
	KindUnauthorized             // not authenticated
	KindTimeout                  // deadline exceeded; the change may or may not have happened
	KindNotSupported             // not supported by the driver or the configuration
	KindTooLarge                 // the request has too many bytes
	KindNotLeader                // only the leader can do this; never leaves the cluster
	KindBusy                     // too many requests at once; a retry in a second may succeed
)

var kindNames = [...]string{"internal", "not found", "conflict", "invalid", "quota", "no capacity", "unavailable",
	"forbidden", "unauthorized", "timeout", "not supported", "too large", "not leader", "busy"}

func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Error is an error with a kind. Users see its message, so it says what was wrong and what is
// accepted.
type Error struct {
	Kind    Kind   `codec:"k"`
	Message string `codec:"m"`
	// Changed says that a write was refused because the object changed after it was read. The kind
	// is KindConflict.
	Changed bool `codec:"c,omitempty"`
	// Reason names the cause for clients that distinguish causes of the same kind. Only the network
	// and placement services set it.
	Reason string `codec:"r,omitempty"`
	cause  error
}

func (e *Error) Error() string { return e.Message }

// Unwrap returns the cause. It is nil after the error was sent over RPC.
func (e *Error) Unwrap() error { return e.cause }

// Is makes errors.Is(err, &Error{Kind: k}) report whether err has the kind k.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Message == "" && t.Kind == e.Kind
}

// Errorf returns an Error with a formatted message. %w sets its cause.
func Errorf(k Kind, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Kind: k, Message: err.Error(), cause: errors.Unwrap(err)}
}

// KindOf returns the kind of err, or KindInternal if it has none.
func KindOf(err error) Kind {
	var e *Error
	if errors.As(err, &e) {
		return e.Kind
	}
	return KindInternal
}

// IsKind reports whether err is not nil and has the kind k.
func IsKind(err error, k Kind) bool { return err != nil && KindOf(err) == k }

// Transient reports whether a repetition may succeed: the error is about the cluster or a race, and not about the
// request.
func Transient(err error) bool {
	switch KindOf(err) {
	case KindInternal, KindUnavailable, KindTimeout, KindNotLeader, KindBusy:
		return err != nil
	}
	return IsChanged(err)
}

// Changedf returns the error of a write that is based on an older version of the object than the
// state has. Use fsm.Retry to read the object again and repeat the write.
func Changedf(format string, args ...any) *Error {
	e := Errorf(KindConflict, format, args...)
	e.Changed = true
	return e
}

// IsChanged reports whether err was made by Changedf, on this server or on another.
func IsChanged(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.Changed
}

// ErrChanged is Changedf without the object's name.
var ErrChanged = Changedf("it was changed by another request in the meantime")
