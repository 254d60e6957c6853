// Package wmi is the layer between the Hyper-V driver and Windows. It has two interfaces, Service
// and Machine. Package local implements them on Windows, and package simulator for tests.
package wmi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
)

// Namespace is a namespace of WMI on the local machine.
type Namespace string

// The namespaces that the driver uses.
const (
	Virtualization Namespace = `root\virtualization\v2`
	CIMV2          Namespace = `root\cimv2`
	Storage        Namespace = `root\microsoft\windows\storage`
	SMB            Namespace = `root\microsoft\windows\smb`
)

// Path names an object, as \\HOST\NAMESPACE:CLASS.Key="value", or a class, as NAMESPACE:CLASS.
type Path string

// Class returns the path of a class, on which its static methods are invoked.
func (n Namespace) Class(name string) Path { return Path(string(n) + ":" + name) }

// Namespace returns the namespace of a path, in lower case.
func (p Path) Namespace() Namespace {
	name, _, _ := strings.Cut(string(p), ":")
	if rest, ok := strings.CutPrefix(name, `\\`); ok {
		_, name, _ = strings.Cut(rest, `\`)
	}
	return Namespace(strings.ToLower(name))
}

// Is reports whether two paths name the same object. Windows writes a path in different letter
// case in different places, and a host's name in it changes with a migration.
func (p Path) Is(other Path) bool {
	_, a, _ := strings.Cut(string(p), ":")
	_, b, _ := strings.Cut(string(other), ":")
	return a != "" && strings.EqualFold(a, b)
}

// Values are properties or arguments by name.
//
// A Service returns nil, bool, int64 for signed and uint64 for unsigned numbers, string for text,
// references and times, Object for an embedded object, and []any of these. It returns every
// selected property of the class, so a missing name is a mistake; see Decode.
//
// The Go type of a value that is sent is its CIM type: bool, uint8, uint16, uint32, uint64, int32,
// string, Path for a reference, or a slice of one of these. An argument can also be Settings or
// []Settings. An argument that is left out is null.
type Values map[string]any

// Object is an instance of a class. Path is "" for an embedded object, and can be if a query selects
// only some properties.
type Object struct {
	Class  string
	Path   Path
	Values Values
	// Bits has the width of each property that is an unsigned number, or a list of them.
	Bits map[string]int
}

// Service is WMI. It is safe for concurrent use. When ctx ends a call returns ctx's error, and may
// still take effect. Other errors are *Error.
type Service interface {
	Query(ctx context.Context, namespace Namespace, wql string) ([]Object, error)
	// Get fails with NotFound if the object does not exist.
	Get(ctx context.Context, path Path) (Object, error)
	// Associated returns the objects of a class that an association links to path. "" is any class.
	Associated(ctx context.Context, path Path, association, class string) ([]Object, error)
	// Invoke calls a method, and returns its out parameters and return code. It does not wait for jobs.
	Invoke(ctx context.Context, path Path, method string, args Values) (out Values, code uint32, err error)
	// Watch subscribes to an event query. The channel gets a value after one or more events, and is
	// closed when ctx ends or the subscription fails.
	Watch(ctx context.Context, namespace Namespace, wql string) (<-chan struct{}, error)
	Close() error
}

// Machine has the operations on files, pipes and iSCSI in which a Hyper-V host differs from others.
// Errors wrap ErrInUse, ErrDiskFull or fs.ErrPermission where one applies.
type Machine interface {
	// Remove is os.RemoveAll.
	Remove(path string) error
	// Rename is os.Rename.
	Rename(from, to string) error
	// Space returns the size and the free bytes of the volume that has dir.
	Space(dir string) (total, free int64, err error)
	// Grant gives the accounts of all virtual machines full control of dir and, by inheritance, of
	// all that is or will be below it.
	Grant(dir string) error
	// ClearSparse removes the sparse attribute of a file, with which Hyper-V refuses it.
	ClearSparse(path string) error
	// AddStaticTarget makes an iSCSI target known without discovery, until Windows restarts. WMI has no
	// method for that.
	AddStaticTarget(name string) error
	// Dial connects to a named pipe, \\.\pipe\NAME.
	Dial(ctx context.Context, pipe string) (net.Conn, error)
}

// Errors of a Machine.
var (
	ErrInUse    = errors.New("the file is in use")
	ErrDiskFull = errors.New("the disk is full")
)

// Code is an HRESULT.
type Code uint32

// The codes that the driver tells apart.
const (
	NotFound         Code = 0x80041002
	AccessDenied     Code = 0x80041003
	InvalidNamespace Code = 0x8004100E
	InvalidClass     Code = 0x80041010
	InvalidQuery     Code = 0x80041017
	Unreachable      Code = 0x800706BA // the RPC server is unavailable
	CallFailed       Code = 0x800706BE // the call was sent, and its answer was lost
	Disconnected     Code = 0x80010108
)

// Error is a failure of WMI itself, as opposed to the return code of a method.
type Error struct {
	Code Code
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("%s (0x%08X)", e.Text, uint32(e.Code)) }

// CodeOf returns the code of the Error in err, or 0.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}
