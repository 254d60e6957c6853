package state

import (
	"io"
	"reflect"
)

// Founding has the names of the tables that are in every snapshot.
var Founding = founding

// AnyTable is a table of any entity type.
type AnyTable interface {
	Name() string
	// PutNew calls fill with a new record and stores it.
	PutNew(tx *Txn, fill func(record any))
	// Any returns the first record.
	Any(r Reader) any
}

// Tables returns all registered tables.
func Tables() []AnyTable {
	var out []AnyTable
	for _, name := range TableNames() {
		out = append(out, tables[name])
	}
	return out
}

// Written returns the names of the tables that a snapshot of r includes.
func Written(r Reader) []string {
	var out []string
	for _, t := range written(r) {
		out = append(out, t.name)
	}
	return out
}

func (t *table) Name() string { return t.name }

func (t *table) PutNew(tx *Txn, fill func(record any)) {
	v := t.newEntity()
	fill(v)
	t.write(tx, t.id(v), v)
}

func (t *table) Any(r Reader) any { return t.first(r, "id", nil) }

// PutAny stores an entity in the table of its type.
func PutAny[T any](tx *Txn, v *T) {
	for _, t := range numbered {
		if t.typ == reflect.TypeFor[T]() {
			t.put(tx, v)
		}
	}
}

// This is the program of the tests.
func This() string { return "this" }

// DumpAs returns Dump for a program.
func DumpAs(program string) func(Reader, io.Writer) error {
	return func(r Reader, w io.Writer) error { return Dump(r, w, func() string { return program }) }
}
