package local

import (
	"context"
	"slices"
	"sync"
	"unsafe"

	"github.com/go-ole/go-ole"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const (
	// maxCalls bounds the threads that calls occupy, also after their callers have given up.
	maxCalls = 32
	// waitMillis is how long a thread waits for an object before it checks its context.
	waitMillis = 2000
)

// lost has the codes after which a connection is useless, as after a restart of WMI's service.
var lost = []wmi.Code{
	wmi.Unreachable, wmi.CallFailed, wmi.Disconnected,
	0x800706B5, 0x800706BF, 0x800401FD, // unknown interface, call not executed, object not connected
	0x80041015, 0x80041033, // transport failure, shutting down
}

var errClosed = &wmi.Error{Code: wmi.Disconnected, Text: "the connection to WMI is closed"}

type service struct {
	calls chan struct{} // has a value for each running call

	mu          sync.Mutex
	connections map[wmi.Namespace]*unknown // each has one reference of the map; nil after Close
}

// Connect returns WMI and the files of this machine. It connects to a namespace at its first use,
// so it succeeds without the Hyper-V role.
func Connect() (wmi.Service, wmi.Machine, error) {
	if err := startCOM(); err != nil {
		return nil, nil, explain("start COM", err)
	}
	return &service{calls: make(chan struct{}, maxCalls), connections: map[wmi.Namespace]*unknown{}}, machine{}, nil
}

func connect(namespace wmi.Namespace) (*unknown, error) {
	created, err := ole.CreateInstance(classLocator, iidLocator)
	if err != nil {
		return nil, fromOLE(err)
	}
	locator := (*unknown)(unsafe.Pointer(created))
	defer locator.release()
	var s bstrs
	defer s.free()
	var c *unknown
	if err := check(locator.call(locatorConnectServer, s.add(string(namespace)), 0, 0, s.add("MS_409"),
		flagConnectTimeout, 0, 0, uintptr(unsafe.Pointer(&c)))); err != nil {
		return nil, err
	}
	// This matters only if other code has set the security of the process. A failure shows at the first call.
	coSetProxyBlanket.Call(uintptr(unsafe.Pointer(c)), authnWindows, 0, 0, levelPacketPrivacy, levelImpersonate, 0, 0)
	return c, nil
}

// connection returns the connection to a namespace, which the caller releases.
func (s *service) connection(namespace wmi.Namespace) (*unknown, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var fresh *unknown
	if s.connections != nil && s.connections[namespace] == nil {
		s.mu.Unlock() // a namespace that hangs must not stop the others
		c, err := connect(namespace)
		s.mu.Lock()
		if err != nil {
			return nil, explain("connect to "+string(namespace), err)
		}
		fresh = c
	}
	switch {
	case s.connections == nil:
		fresh.release()
		return nil, errClosed
	case s.connections[namespace] == nil:
		s.connections[namespace] = fresh
	case fresh != nil:
		return fresh, nil // another call was faster; this one serves once
	}
	s.connections[namespace].call(unknownAddRef)
	return s.connections[namespace], nil
}

// attempt calls f with a connection, and forgets the connection if it was lost.
func (s *service) attempt(namespace wmi.Namespace, f func(*unknown) error) error {
	c, err := s.connection(namespace)
	if err != nil {
		return err
	}
	defer c.release()
	if err = f(c); slices.Contains(lost, wmi.CodeOf(err)) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.connections[namespace] == c {
			delete(s.connections, namespace)
			c.release()
		}
	}
	return err
}

// run calls f on a thread of its own, and waits for it or ctx. If the connection was lost it calls
// f again with a new one, unless f has set sent.
func run[T any](ctx context.Context, s *service, namespace wmi.Namespace,
	f func(c *unknown, sent *bool) (T, error),
) (T, error) {
	var value, none T
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	select {
	case s.calls <- struct{}{}:
	case <-ctx.Done():
		return none, ctx.Err()
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-s.calls }()
		done <- onThread(func() error {
			var sent bool
			call := func(c *unknown) (err error) {
				value, err = f(c, &sent)
				return err
			}
			err := s.attempt(namespace, call)
			if !sent && ctx.Err() == nil && slices.Contains(lost, wmi.CodeOf(err)) {
				err = s.attempt(namespace, call)
			}
			return err
		})
	}()
	select {
	case err := <-done:
		if err != nil {
			return none, err
		}
		return value, nil
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// query starts a query with a method of the connection, and returns its enumerator.
func query(c *unknown, method int, wql string) (enum *unknown, err error) {
	var s bstrs
	defer s.free()
	err = check(c.call(method, s.add("WQL"), s.add(wql), flagSemisynchronous, 0, uintptr(unsafe.Pointer(&enum))))
	return enum, err
}

// each calls f with the objects of an enumerator until it ends, and releases both.
func (s *service) each(ctx context.Context, enum *unknown, f func(*unknown) error) error {
	defer enum.release()
	for ctx.Err() == nil {
		s.mu.Lock()
		closed := s.connections == nil
		s.mu.Unlock()
		if closed {
			return errClosed
		}
		var object *unknown
		var n uint32
		result := enum.call(enumNext, waitMillis, 1, uintptr(unsafe.Pointer(&object)), uintptr(unsafe.Pointer(&n)))
		if err := check(result); err != nil || n == 0 && result != resultTimedOut {
			return err
		}
		if n > 0 {
			err := f(object)
			if object.release(); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

func (s *service) Query(ctx context.Context, namespace wmi.Namespace, wql string) ([]wmi.Object, error) {
	return run(ctx, s, namespace, func(c *unknown, _ *bool) (list []wmi.Object, err error) {
		enum, err := query(c, servicesExecQuery, wql)
		if err != nil {
			return nil, err
		}
		err = s.each(ctx, enum, func(u *unknown) error {
			object, err := u.read()
			list = append(list, object)
			return err
		})
		return list, err
	})
}

func (s *service) Associated(ctx context.Context, path wmi.Path, association, class string) ([]wmi.Object, error) {
	return s.Query(ctx, path.Namespace(), associators(path, association, class))
}

func (s *service) Watch(ctx context.Context, namespace wmi.Namespace, wql string) (<-chan struct{}, error) {
	return run(ctx, s, namespace, func(c *unknown, _ *bool) (<-chan struct{}, error) {
		enum, err := query(c, servicesExecNotificationQuery, wql)
		if err != nil {
			return nil, err
		}
		c.call(unknownAddRef) // for as long as the subscription lasts
		events := make(chan struct{}, 1)
		go func() {
			defer close(events)
			_ = onThread(func() error {
				defer c.release()
				return s.each(ctx, enum, func(*unknown) error {
					select {
					case events <- struct{}{}:
					default:
					}
					return nil
				})
			})
		}()
		return events, nil
	})
}

func getObject(c *unknown, path string) (object *unknown, err error) {
	var s bstrs
	defer s.free()
	err = check(c.call(servicesGetObject, s.add(path), 0, 0, uintptr(unsafe.Pointer(&object)), 0))
	return object, err
}

func (s *service) Get(ctx context.Context, path wmi.Path) (wmi.Object, error) {
	return run(ctx, s, path.Namespace(), func(c *unknown, _ *bool) (wmi.Object, error) {
		name, _ := relative(path)
		object, err := getObject(c, name)
		if err != nil {
			return wmi.Object{}, err
		}
		defer object.release()
		return object.read()
	})
}

// parameters returns the in parameters of a method, or nil if it has none.
func parameters(c *unknown, className, method string, args wmi.Values) (in *unknown, err error) {
	class, err := getObject(c, className)
	if wmi.CodeOf(err) == wmi.NotFound {
		err = check(uint32(wmi.InvalidClass))
	}
	if err != nil {
		return nil, err
	}
	defer class.release()
	var s bstrs
	defer s.free()
	var signature *unknown
	// NotFound would tell the caller that the object is gone.
	if check(class.call(objectGetMethod, s.add(method), 0, uintptr(unsafe.Pointer(&signature)), 0)) != nil {
		return nil, check(uint32(badMethod))
	}
	if signature != nil {
		defer signature.release()
		if err := check(signature.call(objectSpawnInstance, 0, uintptr(unsafe.Pointer(&in)))); err != nil {
			return nil, err
		}
	}
	for name, value := range args {
		if value == nil {
			continue
		}
		if err = check(uint32(wmi.NotFound)); in != nil {
			err = in.put(name, value)
		}
		if err != nil {
			in.release()
			return nil, &wmi.Error{Code: badParameter, Text: "argument " + name + ": " + err.Error()}
		}
	}
	return in, nil
}

func (s *service) Invoke(ctx context.Context, path wmi.Path, method string, args wmi.Values,
) (wmi.Values, uint32, error) {
	args, err := args.Flatten()
	if err != nil {
		return nil, 0, explain(method, err)
	}
	values, err := run(ctx, s, path.Namespace(), func(c *unknown, sent *bool) (wmi.Values, error) {
		// Reading the class also finds a lost connection while it is still safe to try again.
		object, class := relative(path)
		in, err := parameters(c, class, method, args)
		if err != nil {
			return nil, explain(class+"."+method, err)
		}
		defer in.release()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		var s bstrs
		defer s.free()
		var out *unknown
		*sent = true
		if err := check(c.call(servicesExecMethod, s.add(object), s.add(method), 0, 0, uintptr(unsafe.Pointer(in)),
			uintptr(unsafe.Pointer(&out)), 0)); err != nil {
			if text := lastDescription(); text != "" {
				err = explain(withoutArguments(text, args), err)
			}
			return nil, explain(class+"."+method, err)
		}
		if out == nil {
			return wmi.Values{}, nil
		}
		defer out.release()
		result, err := out.read()
		return result.Values, err
	})
	return values, returnCode(values), err
}

// Close releases the connections. Queries and subscriptions end within waitMillis.
func (s *service) Close() error {
	s.mu.Lock()
	connections := s.connections
	s.connections = nil
	s.mu.Unlock()
	return onThread(func() error {
		for _, c := range connections {
			c.release()
		}
		return nil
	})
}
