package driver

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

type useDisks = func(context.Context, *OpenedDisks) error

// opener is a DiskOpener whose OpenDisks is a function.
type opener struct {
	echo
	open func(context.Context, *OpenDisksRequest, useDisks) error
}

func (o *opener) OpenDisks(ctx context.Context, req *OpenDisksRequest, use useDisks) error {
	return o.open(ctx, req, use)
}

func TestOpenDisksCarriesEveryField(t *testing.T) {
	t.Parallel()
	requests, results := make(chan *OpenDisksRequest, 1), make(chan error, 1)
	client := connect(t, &opener{open: func(ctx context.Context, req *OpenDisksRequest, use useDisks) error {
		requests <- req
		err := use(ctx, filled[*OpenedDisks]())
		results <- err
		return err
	}})
	req := filled[*OpenDisksRequest]()
	for _, want := range []error{nil, errors.New("the target is full")} {
		err := client.OpenDisks(t.Context(), req, func(_ context.Context, disks *OpenedDisks) error {
			require.Equal(t, filled[*OpenedDisks](), disks)
			return want
		})
		require.Equal(t, want, err)
		require.Equal(t, req, <-requests)
		require.Equal(t, want == nil, <-results == nil, "the driver learns whether the work has succeeded")
	}

	require.ErrorIs(t, connect(t, &echo{}).OpenDisks(t.Context(), req, nil), ErrNotSupported)
	require.ErrorIs(t, client.OpenDisks(t.Context(), &OpenDisksRequest{}, nil), ErrInvalid)
	req.Names = []string{RootDisk, RootDisk}
	require.ErrorIs(t, client.OpenDisks(t.Context(), req, nil), ErrInvalid)
}

func TestOpenDisksEndsWithTheLease(t *testing.T) {
	t.Parallel()
	client := connect(t, &opener{open: func(ctx context.Context, _ *OpenDisksRequest, use useDisks) error {
		return use(ctx, &OpenedDisks{})
	}})
	req := filled[*OpenDisksRequest]()
	lease := &LeaseRequest{Remaining: 1 << 60, StopInstances: []string{req.Spec.InstanceID}}
	require.NoError(t, client.SetLease(t.Context(), lease))
	err := client.OpenDisks(t.Context(), req, func(ctx context.Context, _ *OpenedDisks) error {
		lease.Remaining = 0
		require.NoError(t, client.SetLease(t.Context(), lease))
		<-ctx.Done()
		return errors.New("broken pipe")
	})
	require.ErrorIs(t, err, ErrUnavailable)
	require.ErrorContains(t, err, "lease")
}
