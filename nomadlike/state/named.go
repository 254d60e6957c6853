package state

import "iter"

// This file lets records refer to entities of any table, by the table's name.

var deleteHooks = map[string][]func(*Txn, []string){}

// AfterDelete has hook called with the id of each entity that is deleted from a table, in the same
// transaction. Records that belong to the entity can then go with it, without its package knowing of
// them. It must be called during the initialization of a package.
func AfterDelete(table string, hook func(tx *Txn, id []string)) {
	deleteHooks[table] = append(deleteHooks[table], hook)
}

// Has reports whether there is such a table, and an entity with the id in it.
func Has(r Reader, table string, id ...string) bool {
	t := tables[table]
	return t != nil && len(id) > 0 && t.find(r, id[0], id[1:]) != nil
}

// From iterates over a table of entities of type T in the order of their ids, from the first id that
// is not below id.
func From[T any](r Reader, table, id string) iter.Seq[*T] {
	return ScanFrom(&Table[T]{untyped: tables[table]}, r, "id", id)
}
