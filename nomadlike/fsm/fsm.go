// Package fsm applies log entries to the replicated state. It defines no commands. The packages of
// the domains register theirs with Register.
//
// A log entry has one or more commands (group commit). Each of them is applied completely or not at
// all: if one fails, its writes are rolled back and the other commands of the entry remain. The
// effect of a command depends only on the command and the state, so that all servers get the same
// result. The proposer chooses times, ids and random values and puts them into the command.
package fsm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// Type identifies a command in the log. New commands get new numbers. A number is never reused and
// never changes its meaning.
type Type uint16

// IgnoreUnknown marks the types of commands without an effect on the state, which a server may skip
// if it does not know them. A server stops at any other unknown type, because its state would
// differ from that of the others.
const IgnoreUnknown Type = 0x8000

// logVersion is the format of a log entry: the version, the number of commands, then the type,
// length and body of each.
const logVersion = 1

// MaxEntryBytes is the maximum size of a log entry. Larger ones would delay Raft's heartbeats.
const MaxEntryBytes = 1 << 20

type command struct {
	name    string
	request reflect.Type
	result  reflect.Type
	apply   func(tx *state.Txn, body []byte) (any, error)
}

var commands = map[Type]command{}

// Command is a registered command with the types of its request and its result. Its functions are fields, because
// Go compiles the methods of a generic type again in each package that uses the type.
type Command[Req, Resp any] struct {
	Type Type
	Name string
	// Propose commits the command and returns its result.
	Propose func(context.Context, Proposer, *Req) (Resp, error)
	// ProposeIndex is Propose for callers that also need the log index of the change.
	ProposeIndex func(context.Context, Proposer, *Req) (Resp, uint64, error)
}

// Proposer commits commands through the leader. Propose returns the command's result: a value of
// its result type if the leader is in this process, otherwise Encoded. After KindTimeout or
// KindUnavailable the command may or may not have been applied.
type Proposer interface {
	Propose(ctx context.Context, typ Type, body []byte) (index uint64, resp any, err error)
}

// Encoded is an encoded result that was received over RPC.
type Encoded []byte

// Register registers a command. It must be called during the initialization of a package and panics
// if the number is taken. apply must be deterministic.
func Register[Req, Resp any](typ Type, name string, apply func(*state.Txn, *Req) (Resp, error)) Command[Req, Resp] {
	register(typ, name, reflect.TypeFor[Req](), reflect.TypeFor[Resp](), func(tx *state.Txn, req any) (any, error) {
		return apply(tx, req.(*Req))
	})
	return Command[Req, Resp]{Type: typ, Name: name,
		Propose: func(ctx context.Context, p Proposer, req *Req) (Resp, error) {
			result, _, err := propose(ctx, p, typ, req)
			resp, _ := result.(Resp)
			return resp, err
		},
		ProposeIndex: func(ctx context.Context, p Proposer, req *Req) (Resp, uint64, error) {
			result, index, err := propose(ctx, p, typ, req)
			resp, _ := result.(Resp)
			return resp, index, err
		}}
}

func register(typ Type, name string, request, result reflect.Type, apply func(*state.Txn, any) (any, error)) {
	if old, taken := commands[typ]; taken {
		panic(fmt.Sprintf("fsm: type %d of %s is already %s", typ, name, old.name))
	}
	commands[typ] = command{name, request, result, func(tx *state.Txn, body []byte) (any, error) {
		req := reflect.New(request).Interface()
		if err := structs.Decode(body, req); err != nil {
			return nil, structs.Errorf(structs.KindInvalid, "cannot decode %s: %w", name, err)
		}
		return apply(tx, req)
	}}
}

// RegisterOnce is Register for commands that must not be repeated when it is unknown whether they
// were applied. Either the second result would differ: a command that creates something would
// report a conflict. Or the command overwrites a value: if another write came between the two
// times, the second one would undo it.
func RegisterOnce[Req, Resp any](typ Type, name string, apply func(*state.Txn, *Req) (Resp, error)) Command[Req, Resp] {
	onceOnly[typ] = true
	return Register(typ, name, apply)
}

// Before has hook run before each command of a type. Its error is the command's, and its writes are undone with the
// command's. It must be called during the initialization of a package.
func Before(t Type, hook func(*state.Txn) error) {
	c := commands[t]
	apply := c.apply
	c.apply = func(tx *state.Txn, body []byte) (any, error) {
		if err := hook(tx); err != nil {
			return nil, err
		}
		return apply(tx, body)
	}
	commands[t] = c
}

// propose commits a command, and returns its decoded result, or nil after an error.
func propose(ctx context.Context, p Proposer, typ Type, req any) (result any, index uint64, err error) {
	body, err := msgpack.EncodeSparse(req)
	if err != nil {
		return nil, 0, structs.Errorf(structs.KindInternal, "cannot encode %s: %w", CommandName(typ), err)
	}
	if b := BatchOf(ctx); b != nil {
		p = b
	}
	index, result, err = p.Propose(ctx, typ, body)
	if err != nil {
		return nil, index, err
	}
	encoded, remote := result.(Encoded)
	if !remote {
		return result, index, nil
	}
	decoded := reflect.New(commands[typ].result)
	if err := structs.Decode(encoded, decoded.Interface()); err != nil {
		name := CommandName(typ)
		return nil, index, structs.Errorf(structs.KindInternal, "cannot decode the result of %s: %w", name, err)
	}
	return decoded.Elem().Interface(), index, nil
}

// Item is a command in a log entry.
type Item struct {
	Type Type   `codec:"t"`
	Body []byte `codec:"b"`
}

// EncodeEntry returns the log entry with the given commands.
func EncodeEntry(items []Item) []byte {
	n := 8
	for _, it := range items {
		n += len(it.Body) + 10
	}
	b := make([]byte, 0, n)
	b = append(b, logVersion)
	b = binary.AppendUvarint(b, uint64(len(items)))
	for _, it := range items {
		b = binary.BigEndian.AppendUint16(b, uint16(it.Type))
		b = binary.AppendUvarint(b, uint64(len(it.Body)))
		b = append(b, it.Body...)
	}
	return b
}

var errDamaged = errors.New("fsm: damaged log entry")

// DecodeEntry returns the commands of a log entry. Their bodies point into data.
func DecodeEntry(data []byte) ([]Item, error) {
	if len(data) == 0 || data[0] != logVersion {
		return nil, fmt.Errorf("%w: unknown layout", errDamaged)
	}
	data = data[1:]
	count, n := binary.Uvarint(data)
	if n <= 0 || count > uint64(len(data)) {
		return nil, errDamaged
	}
	data = data[n:]
	items := make([]Item, 0, count)
	for range count {
		if len(data) < 2 {
			return nil, errDamaged
		}
		typ := Type(binary.BigEndian.Uint16(data))
		size, n := binary.Uvarint(data[2:])
		if n <= 0 || size > uint64(len(data)-2-n) {
			return nil, errDamaged
		}
		data = data[2+n:]
		items = append(items, Item{typ, data[:size:size]})
		data = data[size:]
	}
	return items, nil
}

// Result is the result of one command.
type Result struct {
	Value any
	Err   error
	Index uint64 // of the state after the command
}

// Apply applies a log entry within tx and returns one result for each command. It panics if it
// cannot decode the entry or does not know a command, because this server's state would differ from
// that of the others.
func Apply(tx *state.Txn, index uint64, data []byte) []Result {
	items, err := DecodeEntry(data)
	if err != nil {
		panic(fmt.Sprintf("fsm: entry %d: %v: the log is damaged or was written by a newer version", index, err))
	}
	tx.SetIndex(index + state.IndexOffset(tx))
	results := make([]Result, len(items))
	for i, it := range items {
		c, known := commands[it.Type]
		if !known {
			if it.Type&IgnoreUnknown != 0 {
				results[i].Err = structs.Errorf(structs.KindNotSupported, "this server does not know command %d",
					it.Type)
				continue
			}
			panic(fmt.Sprintf("fsm: entry %d has the unknown type %d: install the version of the leader or a newer one",
				index, it.Type))
		}
		mark := tx.Mark()
		v, err := c.apply(tx, it.Body)
		if err != nil {
			tx.Rollback(mark)
			v = nil
		}
		results[i] = Result{v, err, tx.Index()}
	}
	return results
}

// Known reports whether this program can apply commands of type t.
func Known(t Type) bool {
	_, ok := commands[t]
	return ok
}

// Types returns the types of all registered commands, sorted.
func Types() []Type { return slices.Sorted(maps.Keys(commands)) }

// NewRequest returns a pointer to an empty request of a registered command, for tools that read or
// write logs.
func NewRequest(t Type) any { return reflect.New(commands[t].request).Interface() }

// CommandName returns the name of a command for metrics and logs.
func CommandName(t Type) string {
	if c, ok := commands[t]; ok {
		return c.name
	}
	return fmt.Sprintf("type-%d", t)
}

// None is the result type of commands without a result.
type None struct{}

// onceOnly has the types that were registered with RegisterOnce.
var onceOnly = map[Type]bool{}

// Repeatable reports whether a command may be proposed again when it is unknown whether it was
// applied.
func Repeatable(t Type) bool { return !onceOnly[t] }

// Checkpoint is the result of a command that wants the state as it is just after its log entry.
// Otherwise servers apply several entries in one transaction, and each in other groups.
type Checkpoint struct{}
