//go:build linux

package libvirt

import (
	"errors"
	"testing"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestRedefineAppliesChangedImageProperties(t *testing.T) {
	b := realBed(t)
	h, spec := b.host(t, nil), b.spec(t, "remodelled")
	spec.PowerOn, spec.MemoryMiB = false, 128
	require.Contains(t, h.create(spec).MachineType, "i440fx")
	spec.Image, spec.ImageProperties = nil, map[string]string{"hw_machine_type": "pc-q35-0.1"}
	wantKind(t, h.Redefine(t.Context(), next(spec)), driver.KindInvalid)
	spec.ImageProperties["hw_machine_type"] = "q35"
	require.NoError(t, h.Redefine(t.Context(), next(spec)))
	require.NoError(t, h.Start(t.Context(), &next(spec).InstanceRef))
	// 29c0 is the host bridge of q35.
	logIn(t, h.Driver, spec.InstanceID).require("grep -q 0x29c0 /sys/bus/pci/devices/0000:00:00.0/device")
}

// answers is a libvirtd that fails with each error once.
type answers []error

func (a *answers) DomainDefineXMLFlags(string, golibvirt.DomainDefineFlags) (golibvirt.Domain, error) {
	err := (*a)[0]
	*a = (*a)[1:]
	return golibvirt.Domain{}, err
}

func TestDefinitionIsRepeatedOnlyAfterARaceForTheSchema(t *testing.T) {
	t.Parallel()
	race := errors.New("internal error: Unable to parse RelaxNG schema '/usr/share/libvirt/schemas/domain.rng'")
	_, err := defineDomain(&answers{race, nil}, "", golibvirt.DomainDefineValidate)
	require.NoError(t, err)
	_, err = defineDomain(&answers{errors.New("invalid"), nil}, "", golibvirt.DomainDefineValidate)
	require.ErrorContains(t, err, "invalid")
}
