package instances

import (
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Lifecycle is a set of rules for the end of an instance. They hold in every API, and for administrators
// while the project is enabled.
type Lifecycle uint8

// The rules of a Lifecycle.
const (
	// NoDelete refuses to delete and rebuild the instance.
	NoDelete Lifecycle = 1 << iota
	// NoStop refuses to stop, pause, suspend, shelve, rebuild and delete the instance. Its guest can still shut down.
	NoStop
	// LeavesNothing deletes the instance if its build fails, and retires the volumes that go with the instance
	// but have snapshots.
	LeavesNothing
)

// Has reports whether l has one of the rules.
func (l Lifecycle) Has(rules Lifecycle) bool { return l&rules != 0 }

// LifecycleRequest changes the Lifecycle of an instance. It is KindConflict for a locked instance, and for the
// protection of one that a job manages or that is being deleted.
type LifecycleRequest struct {
	ID    structs.InstanceID `codec:"id"`
	Set   Lifecycle          `codec:"set"`
	Clear Lifecycle          `codec:"clr"`
	Admin bool               `codec:"adm"` // passes the lock
	Now   structs.Time       `codec:"now"`
}

// UserDataRequest replaces the user data of an instance. It is KindConflict unless the instance is stopped and
// not locked, and KindNotSupported if it has a config drive, which would keep the old data.
type UserDataRequest struct {
	ID    structs.InstanceID `codec:"id"`
	Data  []byte             `codec:"d"`
	Admin bool               `codec:"adm"` // passes the lock
	Now   structs.Time       `codec:"now"`
}

const reasonProtected = "protected"

// Protected is the error for an operation that a Lifecycle refuses. attribute is EC2's name of the rule.
func Protected(kind OperationKind, attribute string) error {
	err := structs.Errorf(structs.KindConflict, "Cannot '%s' a protected instance. Set its attribute '%s' to false "+
		"in the EC2 API, or run `kilonova instance unprotect`, and try again.", kind, attribute)
	err.Reason = reasonProtected
	return err
}

// IsProtected reports whether err is from Protected.
func IsProtected(err error) bool {
	e, ok := errors.AsType[*structs.Error](err)
	return ok && e.Reason == reasonProtected
}
