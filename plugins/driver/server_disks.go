package driver

import (
	"context"
	"errors"
	"io"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// errUseFailed stands for the error of the agent's function, which stays in the agent.
var errUseFailed = errors.New("the agent's work on the disks has failed")

func (s *hosts) OpenDisks(stream driverpb.Driver_OpenDisksServer) (err error) {
	ctx := stream.Context()
	defer s.recovered(ctx, &err)
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	d, err := s.forCall(ctx, guest(first.GetRequest().GetSpec().GetRef()))
	if err != nil {
		return err
	}
	opener, ok := d.(DiskOpener)
	if !ok {
		return toWire(ctx, Errorf(KindNotSupported, "this driver does not support %s", MethodOpenDisks))
	}
	req := openDisksRequestFromProto(first.Request)
	if err := req.Validate(); err != nil {
		return toWire(ctx, err)
	}
	if err := admitDevices(ctx, d, MethodOpenDisks, nil, req.Spec.Volumes); err != nil {
		return toWire(ctx, err)
	}

	// As in guardLease. The end of a lease does not call Stop for a guest that is off, and its volumes
	// must not be written any longer.
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	lease := s.driver(ctx).guard.of(req.Spec.InstanceID)
	if lease != nil {
		defer context.AfterFunc(lease, cancel)()
	}
	err = opener.OpenDisks(call, req, func(ctx context.Context, disks *OpenedDisks) error {
		return lendDisks(ctx, stream, disks)
	})
	switch {
	case err == nil, errors.Is(err, errUseFailed):
		return nil
	case lease != nil && lease.Err() != nil:
		err = Errorf(KindUnavailable, "the host's lease has ended")
	}
	return toWire(ctx, err)
}

// lendDisks sends the exports to the agent, and waits until the agent has finished or ctx ends.
func lendDisks(ctx context.Context, stream driverpb.Driver_OpenDisksServer, disks *OpenedDisks) error {
	if err := stream.Send(openedDisksToProto(disks)); err != nil {
		return err
	}
	finished := make(chan error, 1)
	go func() { // ends with the stream at the latest
		step, err := stream.Recv()
		if errors.Is(err, io.EOF) || (err == nil && !step.Done) {
			err = errUseFailed
		}
		finished <- err
	}()
	select {
	case err := <-finished:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
