package state

import (
	"iter"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// Row is an entity on its way to another cluster, whose log has other indexes.
type Row struct {
	Table string   `codec:"t"`
	ID    []string `codec:"i"`
	Value []byte   `codec:"v"` // encoded without structs.Meta; empty for an entity that is deleted
}

// TablesOf returns the sorted names of the tables whose entities are declared in the package of T.
func TablesOf[T any]() []string {
	return slices.DeleteFunc(TableNames(), func(name string) bool {
		return tables[name].typ.PkgPath() != reflect.TypeFor[T]().PkgPath()
	})
}

func (t *table) row(v any) Row {
	bare := t.newEntity()
	reflect.ValueOf(bare).Elem().Set(reflect.ValueOf(v).Elem())
	*bare.(entity).GetMeta() = structs.Meta{}
	value, _ := msgpack.Encode(bare) // every snapshot encodes it, too
	return Row{t.name, t.id(v), value}
}

// RowFollower is Follower for the rows of any tables. The zero value has seen an empty state.
type RowFollower struct{ seen map[string]*rows }

// Changes is Changes for the named table. It watches the table.
func (f *RowFollower) Changes(r Reader, table string) iter.Seq[Row] {
	if f.seen == nil {
		f.seen = map[string]*rows{}
	}
	if f.seen[table] == nil {
		f.seen[table] = new(rows)
	}
	t := tables[table]
	r.view().watchTable(t.number)
	changes := t.follow(r, f.seen[table])
	return func(yield func(Row) bool) {
		changes(func(old, now any) bool {
			if now == nil {
				return yield(Row{Table: table, ID: t.id(old)})
			}
			return yield(t.row(now))
		})
	}
}

// Rows iterates over the named table.
func Rows(r Reader, table string) iter.Seq[Row] { return new(RowFollower).Changes(r, table) }

// In returns the Value that the row's entity has in r. The table must exist, and ID must not be empty.
func (row Row) In(r Reader) []byte {
	t := tables[row.Table]
	if v := t.find(r, row.ID[0], row.ID[1:]); v != nil {
		return t.row(v).Value
	}
	return nil
}

// Rewritten returns the row as this program encodes it, after change has seen its entity. The table must exist.
func (row Row) Rewritten(change func(entity any) error) (Row, error) {
	if len(row.ID) == 0 {
		return row, structs.Errorf(structs.KindInvalid, "a row of %s has no id", row.Table)
	}
	if len(row.Value) == 0 {
		return row, nil
	}
	t := tables[row.Table]
	v := t.newEntity()
	if err := msgpack.Decode(row.Value, v); err != nil {
		return row, structs.Errorf(structs.KindInvalid, "cannot decode a row of %s: %w", row.Table, err)
	}
	err := change(v)
	return t.row(v), err
}

// Write stores or deletes the entity of a row that Rewritten has returned. It calls no hook of AfterPut.
func (row Row) Write(tx *Txn) error {
	t := tables[row.Table]
	if len(row.Value) == 0 {
		t.delete(tx, row.ID)
		return nil
	}
	v := t.newEntity()
	if err := msgpack.Decode(row.Value, v); err != nil {
		return structs.Errorf(structs.KindInvalid, "cannot decode a row of %s: %w", row.Table, err)
	}
	t.put(tx, v)
	return nil
}
