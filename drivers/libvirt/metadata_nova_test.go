//go:build linux

package libvirt

import (
	"regexp"
	"testing"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The test asks libvirt as Ceilometer does.
func TestNovaMetadata(t *testing.T) {
	b := realBed(t)
	t.Parallel()
	h, spec := b.host(t, nil), b.blankSpec(t)
	spec.PowerOn, spec.Name, spec.RootGiB, spec.ExtraSpecs = false, "<a> & b", 1, map[string]string{"tier": "gold"}
	spec.Interfaces = []driver.Interface{{ID: "p1", MAC: "fa:16:3e:00:00:01", Tap: &driver.TapInterface{Device: "t"}}}
	spec.Labels = driver.InstanceLabels{FlavorID: "1", FlavorName: "m1.tiny", ProjectName: "demo",
		CreatedAt: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), FixedIPs: []driver.FixedIP{
			{InterfaceID: "p1", Address: "192.0.2.5"}, {InterfaceID: "p1", Address: "2001:db8::5"}}}
	h.create(spec)
	spec.Image, spec.OperationID = nil, "redefine"
	must(t, h.Redefine(t.Context(), spec))

	g := h.guest(spec)
	text, err := call(t.Context(), h.Driver.host.link, "read", func(s *session) (string, error) {
		return s.DomainGetMetadata(g.domain, int32(golibvirt.DomainMetadataElement), given(novaNamespace), 0)
	})
	must(t, err)
	require.Equal(t, `<instance><package version="`+Version+`"/><name>&lt;a&gt; &amp; b</name>`+
		`<creationTime>2026-01-02 03:04:05</creationTime><flavor name="m1.tiny" id="1"><memory>64</memory>`+
		`<disk>1</disk><swap>0</swap><ephemeral>0</ephemeral><vcpus>1</vcpus>`+
		`<extraSpecs><extraSpec name="tier">gold</extraSpec></extraSpecs></flavor>`+
		`<owner><user uuid="u">N/A</user><project uuid="p">demo</project></owner><root type="image" uuid="blank"/>`+
		`<ports><port uuid="p1"><ip type="fixed" address="192.0.2.5" ipVersion="4"/>`+
		`<ip type="fixed" address="2001:db8::5" ipVersion="6"/></port></ports></instance>`,
		regexp.MustCompile(`\n *`).ReplaceAllString(text, ""))
}
