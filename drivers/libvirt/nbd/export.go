// Package nbd has what the libvirt driver needs for NBD disks beyond libvirt: it asks a server for an
// export, makes a running QEMU wait for a server that is away, and gives it the server's files.
package nbd

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// probeTimeout bounds the dialogue with a server.
const probeTimeout = 5 * time.Second

// Export is an export of a server.
type Export struct {
	Network string // unix or tcp
	Address string
	Name    string
}

// Size opens the export and returns its size in bytes. It fails unless the server offers it now.
func (e Export) Size(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return nbd.Size(ctx, e.Network, e.Address, e.Name)
}
