package fake

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

func TestContentOfDisks(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d, spec := New(nil), testSpec()
	require.NoError(t, d.Configure(ctx, &driver.Configuration{}))
	defer d.Close()
	spec.PowerOn = false
	spec.ImageProperties = map[string]string{"hw_firmware_type": "uefi"}
	spec.Volumes = []driver.Volume{{ID: "v", BootIndex: -1, SizeBytes: 3 << 30, NBD: &driver.NBDVolume{Export: "v"}}}
	_, err := d.Create(ctx, spec)
	require.NoError(t, err)
	// open returns the first bytes of the disks, after it has let write change them.
	open := func(write func(root, volume *nbd.Conn)) (heads [2][4]byte, firmware driver.Firmware) {
		req := &driver.OpenDisksRequest{Spec: spec, Names: []string{driver.RootDisk, "v"}, Write: write != nil}
		if req.Write {
			req.Firmware = &driver.Firmware{UEFIVariables: []byte("variables")}
		}
		require.NoError(t, d.OpenDisks(ctx, req, func(ctx context.Context, opened *driver.OpenedDisks) error {
			var conns [2]*nbd.Conn
			for i, disk := range opened.Disks {
				conns[i], err = nbd.Dial(ctx, disk.Socket, disk.Export)
				require.NoError(t, err)
				defer conns[i].Close()
			}
			require.EqualValues(t, 3<<30, conns[1].Size)
			if req.Write {
				write(conns[0], conns[1])
			}
			for i, conn := range conns {
				require.NoError(t, conn.Read(heads[i][:], 0))
			}
			firmware = opened.Firmware
			return nil
		}))
		return heads, firmware
	}

	seeds, _ := open(nil)
	require.NotZero(t, seeds[0])
	require.Zero(t, seeds[1])
	require.Nil(t, d.written)
	open(func(root, volume *nbd.Conn) {
		require.NoError(t, root.Zero(0, root.Size))
		require.NoError(t, volume.Write([]byte{1, 2}, 1))
		require.NoError(t, volume.Flush())
		require.Error(t, volume.Write([]byte{1, 2}, volume.Size-1))
	})
	heads, firmware := open(nil)
	require.Equal(t, [2][4]byte{{}, {0, 1, 2, 0}}, heads)
	require.Equal(t, "variables", string(firmware.UEFIVariables))

	// Only the volume outlives the guest.
	require.NoError(t, d.Destroy(ctx, &driver.DestroyRequest{InstanceRef: spec.InstanceRef, DestroyDisks: true}))
	_, err = d.Create(ctx, spec)
	require.NoError(t, err)
	heads, _ = open(nil)
	require.Equal(t, [2][4]byte{seeds[0], {0, 1, 2, 0}}, heads)
}
