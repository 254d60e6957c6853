package driver

import (
	"context"

	driverpb "github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// InstanceConfirmer is a Driver of bare metal whose only knowledge of a machine's user is in its data
// directory, which may be an old copy. It names ConfirmInstances in Capabilities.Methods. The agent calls
// it after each registration of the host, and so after each start of the driver. Until then, the driver
// may hold back what it has stored as unfinished work, and let calls for instances wait.
type InstanceConfirmer interface {
	// ConfirmInstances names instances that have run on this host, and still have it according to the
	// servers. The driver must not destroy a guest because the list lacks it.
	ConfirmInstances(ctx context.Context, instanceIDs []string) error
}

// ConfirmInstances implements InstanceConfirmer. It is ErrNotSupported for a driver without that interface.
func (c *Client) ConfirmInstances(ctx context.Context, instanceIDs []string) error {
	_, err := c.pb.ConfirmInstances(c.outgoing(ctx), &driverpb.InstanceIDs{InstanceIds: instanceIDs})
	return fromWire(ctx, err)
}

func (s *hosts) ConfirmInstances(ctx context.Context, in *driverpb.InstanceIDs) (*driverpb.Empty, error) {
	return act(ctx, s, noGuest, func(d Driver) error {
		confirmer, ok := d.(InstanceConfirmer)
		if !ok {
			return Errorf(KindNotSupported, "this driver does not support %s", MethodConfirmInstances)
		}
		return confirmer.ConfirmInstances(ctx, in.InstanceIds)
	})
}
