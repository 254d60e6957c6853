package volume

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// faulty is a store that only answers Info.
type faulty struct {
	Store
	err error
}

func (f *faulty) Info(context.Context) (*volumes.StoreInfo, error) {
	return &volumes.StoreInfo{}, f.err
}

func TestProblemOfAStoreIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	a := New(Config{Logger: hclog.New(&hclog.LoggerOptions{Output: &log, DisableTime: true})})
	store := &faulty{}
	a.AddStore("filer", store, 1)
	for _, store.err = range []error{errors.New("unmounted"), errors.New("unmounted"), nil, nil} {
		a.Facts(t.Context())
	}
	require.Equal(t, "[WARN]  volume store is not usable: store=filer error=unmounted\n"+
		"[INFO]  volume store is usable again: store=filer\n", log.String())
}
