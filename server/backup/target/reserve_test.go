package target

import (
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

func TestDirectoryKeepsTheReserve(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	defer diskspace.Pretend(dir, func() diskspace.Space { return diskspace.Space{Total: 3000, Free: 1000} })()
	f := claimed(t, Options{Name: "local", Dir: dir, Passphrase: []byte("passphrase")}).Folder("i1")
	_, err := f.Put(t.Context(), []byte("chunk"))
	requireKind(t, structs.KindNoCapacity, err, "is full")
}
