package volumes

import (
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Text is a new name or description. The zero Text keeps the old one.
type Text struct {
	Set   bool    `codec:"s,omitempty"`
	Value *string `codec:"v"` // nil removes it
}

func (t Text) apply(field **string) {
	if t.Set {
		*field = t.Value
	}
}

// MapEdit changes metadata or specs. The zero MapEdit changes nothing.
type MapEdit struct {
	Replace bool              `codec:"r,omitempty"` // removes all keys first
	Set     map[string]string `codec:"s,omitempty"`
	Delete  []string          `codec:"d,omitempty"`
}

// IsZero reports whether the edit changes nothing.
func (e MapEdit) IsZero() bool { return !e.Replace && len(e.Set) == 0 && len(e.Delete) == 0 }

// maxMapBytes limits the keys and values of one map, because every server keeps them in memory.
const maxMapBytes = 128 << 10

// only reports whether the edit sets or deletes one key, and does nothing else.
func (e MapEdit) only(key string) bool {
	_, sets := e.Set[key]
	return !e.Replace && len(e.Set)+len(e.Delete) == 1 && (sets || slices.Contains(e.Delete, key))
}

// apply replaces a map by an edited copy. Deleting a missing key is KindNotFound, and growing
// beyond maxMapBytes KindTooLarge. noun names a key in errors.
func (e MapEdit) apply(field *map[string]string, noun string) error {
	m := map[string]string{}
	if !e.Replace {
		maps.Copy(m, *field)
	}
	maps.Copy(m, e.Set)
	for _, key := range e.Delete {
		if _, ok := m[key]; !ok {
			return NotFound(noun, key)
		}
		delete(m, key)
	}
	size := 0
	for key, value := range m { // order-free: a sum
		size += len(key) + len(value)
	}
	if size > maxMapBytes && len(e.Set) > 0 {
		return structs.Errorf(structs.KindTooLarge, "The keys and values would have %d bytes (want at most %d).", size,
			maxMapBytes)
	}
	if *field = m; len(m) == 0 {
		*field = nil
	}
	return nil
}

// Edit changes what volumes, snapshots and backups have in common.
type Edit struct {
	Name        Text    `codec:"n"`
	Description Text    `codec:"d"`
	Metadata    MapEdit `codec:"md"`
}

func (e *Edit) apply(name, description **string, metadata *map[string]string) error {
	e.Name.apply(name)
	e.Description.apply(description)
	return e.Metadata.apply(metadata, "Metadata key")
}

// register registers a command of this package that is not repeated.
func register[Req, Resp any](t fsm.Type, name string, apply func(*state.Txn, *Req) (Resp, error)) fsm.Command[Req,
	Resp] {
	return fsm.RegisterOnce(t, name, apply)
}
