package rpc

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A handler that copies in both directions returns while one of its goroutines is in Recv.
func TestLocalStreamEndsWhileTheHandlerReceives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there, _ := newLocalPair(t.Context(), t.Context())
		defer here.Close()
		go func() { _ = there.Recv(new(int)) }()
		synctest.Wait()
		there.finish(nil)
		require.ErrorIs(t, here.Recv(new(int)), io.EOF)
	})
}
