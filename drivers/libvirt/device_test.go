package libvirt

import (
	"testing"

	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
)

func TestDeviceCaps(t *testing.T) {
	t.Parallel()
	caps := &libvirtxml.DomainCaps{}
	require.NoError(t, caps.Unmarshal(`<domainCapabilities>
		<devices><tpm supported='yes'><enum name='backendModel'><value>passthrough</value></enum></tpm></devices>
		<features><sev supported='yes'>
			<cbitpos>51</cbitpos><reducedPhysBits>1</reducedPhysBits><maxESGuests>15</maxESGuests>
		</sev></features></domainCapabilities>`))
	host := domain.Host{VirtType: "kvm"}
	readDeviceCaps(caps, &host)
	require.Equal(t, domain.Host{VirtType: "kvm",
		SEV: domain.SEV{Models: []string{"amd-sev", "amd-sev-es"}, CBitPos: 51, ReducedPhysBits: 1}}, host)
}
