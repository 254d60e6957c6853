package client

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func (c *Client) mayFetchDisks(ctx context.Context, peer rpc.Identity, req *instances.DisksRequest) error {
	return c.checkPeer(ctx, peer, &admission.PeerRequest{Disks: req})
}

func (c *Client) mayReadImage(ctx context.Context, peer rpc.Identity, req *blobstream.BlobRequest) error {
	return c.checkPeer(ctx, peer, &admission.PeerRequest{SHA512: req.SHA512})
}

// checkPeer lets a server decide on the request of another host. Only servers know the instances of
// that host, and whether it is locked out.
func (c *Client) checkPeer(ctx context.Context, peer rpc.Identity, req *admission.PeerRequest) error {
	if peer.AnyHost {
		return nil
	}
	req.Hosts, req.Key = peer.Hosts, peer.Key
	_, err := call[structs.Ack](ctx, c, "Host.CheckPeer", req)
	return err
}
