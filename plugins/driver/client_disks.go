package driver

import (
	"context"
	"errors"
	"io"

	"github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

// OpenDisks implements DiskOpener. It is ErrNotSupported for a driver without that interface. When ctx
// ends, it returns without waiting for the driver, which then closes the disks.
func (c *Client) OpenDisks(ctx context.Context, req *OpenDisksRequest,
	use func(context.Context, *OpenedDisks) error) error {
	streaming, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.pb.OpenDisks(c.outgoing(streaming))
	if err != nil {
		return fromWire(ctx, err)
	}
	// After io.EOF from Send, Recv returns the stream's status.
	err = stream.Send(&driverpb.OpenDisksStep{Request: openDisksRequestToProto(req)})
	if err != nil && !errors.Is(err, io.EOF) {
		return fromWire(ctx, err)
	}
	opened, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return Errorf(KindInternal, "the driver ended %s without opening the disks", MethodOpenDisks)
	}
	if err != nil {
		return fromWire(ctx, err)
	}

	valid, invalidate := context.WithCancelCause(ctx)
	defer invalidate(nil)
	ended := make(chan error, 1)
	go func() {
		_, err := stream.Recv()
		switch {
		case err == nil:
			err = Errorf(KindInternal, "the driver answered %s twice", MethodOpenDisks)
		case errors.Is(err, io.EOF):
			err = nil
		default:
			err = fromWire(ctx, err)
		}
		invalidate(err)
		ended <- err
	}()
	useErr := use(valid, openedDisksFromProto(opened))
	early := valid.Err() != nil
	if useErr == nil {
		_ = stream.Send(&driverpb.OpenDisksStep{Done: true}) // a failure ends Recv, too
	}
	_ = stream.CloseSend()
	if err := <-ended; err != nil {
		return err
	}
	if early && ctx.Err() == nil {
		return Errorf(KindInternal, "the driver closed the disks while they were in use")
	}
	return useErr
}
