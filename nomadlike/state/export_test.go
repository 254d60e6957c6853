package state

import "io"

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
		out = append(out, tables[name].(AnyTable))
	}
	return out
}

// Written returns the names of the tables that a snapshot of r includes.
func Written(r Reader) []string {
	var out []string
	for _, t := range written(r) {
		out = append(out, t.tableName())
	}
	return out
}

func (t *Table[T]) Name() string { return t.name }

func (t *Table[T]) PutNew(tx *Txn, fill func(record any)) {
	v := new(T)
	fill(v)
	t.write(tx, t.id(v), v)
}

func (t *Table[T]) Any(r Reader) any { return t.First(r, "id") }

// PutAny stores an entity in the table of its type.
func PutAny[T any](tx *Txn, v *T) {
	for _, table := range numbered {
		if t, ok := table.(*Table[T]); ok {
			t.Put(tx, v)
		}
	}
}

// This is the program of the tests.
func This() string { return "this" }

// DumpAs returns Dump for a program.
func DumpAs(program string) func(Reader, io.Writer) error {
	return func(r Reader, w io.Writer) error { return Dump(r, w, func() string { return program }) }
}
