package drivermanager

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestDriversGetSingleKeys(t *testing.T) {
	t.Parallel()
	const certificate = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	for text, want := range map[string][]string{
		"ssh-rsa A me\n":            {"ssh-rsa A me\n"},
		"ssh-rsa A me\nssh-rsa B\n": {"ssh-rsa A me", "ssh-rsa B"},
		certificate:                 {certificate},
	} {
		spec := &driver.InstanceSpec{PublicKeys: []string{text}}
		require.Equal(t, want, withSingleKeys(spec).PublicKeys)
		require.Equal(t, []string{text}, spec.PublicKeys)
	}
}
