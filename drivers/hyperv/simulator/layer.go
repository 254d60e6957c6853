package simulator

import (
	"context"
	"reflect"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// request is a call of the layer, in the form that also crosses a socket.
type request struct {
	Op        string
	Namespace wmi.Namespace
	Path      string // of an object, a file or a pipe
	Text      string // the query, association, method, iSCSI target or new file name
	Class     string
	Args      props
	Types     map[string]string // CIM types of Args
	Transfer  *transfer
}

type response struct {
	Objects     []wmi.Object
	Out         wmi.Values
	Code        uint32
	Total, Free int64
	Texts       []string
	Error       *wireError // only on a socket
}

// layer implements the calls of wmi.Service and wmi.Machine that have one answer, for Host and Client.
type layer struct {
	send func(context.Context, request) (response, error)
}

// Query implements wmi.Service.
func (l layer) Query(ctx context.Context, namespace wmi.Namespace, wql string) ([]wmi.Object, error) {
	r, err := l.send(ctx, request{Op: "Query", Namespace: namespace, Text: wql})
	return r.Objects, err
}

// Get implements wmi.Service.
func (l layer) Get(ctx context.Context, path wmi.Path) (wmi.Object, error) {
	r, err := l.send(ctx, request{Op: "Get", Namespace: path.Namespace(), Path: string(path)})
	if err != nil {
		return wmi.Object{}, err
	}
	return r.Objects[0], nil
}

// Associated implements wmi.Service.
func (l layer) Associated(ctx context.Context, path wmi.Path, association, class string) ([]wmi.Object, error) {
	r, err := l.send(ctx, request{
		Op: "Associated", Namespace: path.Namespace(), Path: string(path), Text: association, Class: class,
	})
	return r.Objects, err
}

// Invoke implements wmi.Service.
func (l layer) Invoke(ctx context.Context, path wmi.Path, method string, args wmi.Values) (wmi.Values, uint32, error) {
	args, err := args.Flatten()
	if err != nil {
		return nil, 0, err
	}
	call := request{
		Op: "Invoke", Namespace: path.Namespace(), Path: string(path), Text: method,
		Args: props{}, Types: map[string]string{},
	}
	for name, value := range args {
		if value != nil {
			call.Args[name], call.Types[name] = canonical(value), cimTypeOf(reflect.TypeOf(value))
		}
	}
	r, err := l.send(ctx, call)
	return r.Out, r.Code, err
}

func cimTypeOf(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[wmi.Path]():
		return "ref"
	case t.Kind() == reflect.Slice:
		return cimTypeOf(t.Elem()) + "[]"
	case t.Kind() == reflect.Bool:
		return "boolean"
	case t.Kind() == reflect.Int32:
		return "sint32"
	}
	return t.Kind().String()
}

// Close implements wmi.Service. It has no effect: the host outlives its callers.
func (l layer) Close() error { return nil }

func (l layer) file(op, path, to string) error {
	_, err := l.send(context.Background(), request{Op: op, Path: path, Text: to})
	return err
}

// Remove implements wmi.Machine.
func (l layer) Remove(path string) error { return l.file("Remove", path, "") }

// Rename implements wmi.Machine.
func (l layer) Rename(from, to string) error { return l.file("Rename", from, to) }

// Grant implements wmi.Machine.
func (l layer) Grant(dir string) error { return l.file("Grant", dir, "") }

// ClearSparse implements wmi.Machine.
func (l layer) ClearSparse(path string) error { return l.file("ClearSparse", path, "") }

// AddStaticTarget implements wmi.Machine.
func (l layer) AddStaticTarget(name string) error {
	_, err := l.send(context.Background(), request{Op: "AddStaticTarget", Text: name})
	return err
}

// Space implements wmi.Machine.
func (l layer) Space(dir string) (total, free int64, err error) {
	r, err := l.send(context.Background(), request{Op: "Space", Path: dir})
	return r.Total, r.Free, err
}

func (l layer) receive(ctx context.Context, t *transfer) error {
	_, err := l.send(ctx, request{Op: "Receive", Transfer: t})
	return err
}
