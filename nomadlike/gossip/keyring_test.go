package gossip

import (
	"bytes"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestSetKeysAndJoinErrors(t *testing.T) {
	t.Parallel()
	old, fresh := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	start := func(name string) *Pool {
		p, err := New(Config{NodeName: name, BindAddr: "127.0.0.1:0", Key: old, Logger: hclog.NewNullLogger()})
		require.NoError(t, err)
		t.Cleanup(func() { _ = p.Close() })
		return p
	}
	a, b := start("a"), start("b")
	for _, keys := range [][][]byte{{old, fresh}, {fresh, old}, {fresh}} {
		require.NoError(t, a.SetKeys(keys))
		require.Equal(t, keys, a.keyring.GetKeys())
	}
	_, err := b.Join([]string{a.Addr(), a.Addr()})
	require.ErrorContains(t, err, "same gossip key?")
	require.NotContains(t, err.Error(), "\n")

	require.NoError(t, b.SetKeys([][]byte{fresh}))
	_, err = b.Join([]string{a.Addr()})
	require.NoError(t, err)
}
