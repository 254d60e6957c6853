package driver

import (
	"context"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// VolumeBorrower is a Driver whose hypervisor can use the files behind an NBD volume while its guest runs. It names
// SetVolumePath in Capabilities.Methods. The definition of the guest keeps the NBD volume, so each start uses that.
//
// To lend the files, the agent sets PathHeld, stops its NBD server, and sets PathFiles. To take them back, it sets
// PathHeld, starts the server, and sets PathNBD. It takes them back before most other calls that need the volume, and
// whenever the hypervisor has lost QEMU's lock on the top file.
type VolumeBorrower interface {
	// SetVolumePath reaches the path from any other, also from where a killed process has left it. No write is lost:
	// if the files cannot be flushed, PathHeld fails and the guest goes on with them.
	//
	// Errors: ErrNotFound unless a guest that runs or is paused has the volume. ErrNotSupported if the guest cannot
	// have files, and ErrConflict if it cannot at present; both come from PathHeld, before the guest is touched.
	// PathFiles is ErrConflict unless the volume is held or has the files.
	SetVolumePath(ctx context.Context, req *VolumePathRequest) error
}

// VolumePath is how a guest reaches the data of an NBD volume.
type VolumePath string

const (
	PathNBD VolumePath = "nbd"
	// PathHeld is neither. The guest waits, and counts as running if it was. After a while it may go on until it needs
	// the volume.
	PathHeld  VolumePath = "held"
	PathFiles VolumePath = "files"
)

// VolumePathRequest changes the path of an attached volume.
type VolumePathRequest struct {
	InstanceID, VolumeID string
	Path                 VolumePath
	// Layers are the files of PathFiles, the top one last. Only that is written and locked. Each backs the next,
	// whatever its header says. Only the driver's user can open them.
	Layers   []FileVolume
	DirectIO bool // their file system can bypass the page cache
}

// Validate returns an ErrInvalid that names the field that is wrong.
func (r *VolumePathRequest) Validate() error {
	what := "volume " + r.VolumeID
	switch {
	case r.Path != PathNBD && r.Path != PathHeld && r.Path != PathFiles:
		return wrong(what, "Path", r.Path, "nbd, held or files")
	case (r.Path == PathFiles) != (len(r.Layers) > 0):
		return wrong(what, "Layers", len(r.Layers), "some with the path files, and otherwise none")
	}
	for i, l := range r.Layers {
		if l.Format != "qcow2" && (l.Format != "raw" || i > 0) {
			return wrong(what, "Layers.Format", l.Format, "qcow2, or raw for the first")
		}
		if err := needPath(what, "Layers.Path", l.Path); err != nil {
			return err
		}
	}
	return checkDeviceID("volume", r.VolumeID)
}

// SetVolumePath implements VolumeBorrower. It is ErrNotSupported for a driver without that interface.
func (c *Client) SetVolumePath(ctx context.Context, req *VolumePathRequest) error {
	in := &driverpb.VolumePathRequest{InstanceId: req.InstanceID, VolumeId: req.VolumeID, Path: string(req.Path),
		DirectIo: req.DirectIO}
	for _, l := range req.Layers {
		in.Layers = append(in.Layers, &driverpb.VolumeLayer{Path: l.Path, Format: l.Format})
	}
	_, err := c.pb.SetVolumePath(c.outgoing(ctx), in)
	return fromWire(ctx, err)
}

func (s *hosts) SetVolumePath(ctx context.Context, in *driverpb.VolumePathRequest) (*driverpb.Empty, error) {
	req := &VolumePathRequest{InstanceID: in.InstanceId, VolumeID: in.VolumeId, Path: VolumePath(in.Path),
		DirectIO: in.DirectIo}
	for _, l := range in.Layers {
		req.Layers = append(req.Layers, FileVolume{Path: l.GetPath(), Format: l.GetFormat()})
	}
	return act(ctx, s, guest(in), func(d Driver) error {
		borrower, ok := d.(VolumeBorrower)
		if !ok {
			return Errorf(KindNotSupported, "this driver does not support %s", MethodSetVolumePath)
		}
		if err := req.Validate(); err != nil {
			return err
		}
		return borrower.SetVolumePath(ctx, req)
	})
}
