package domain_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pmezard/go-difflib/difflib"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain/domaintest"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

var update = flag.Bool("update", false, "write the golden files anew")

var (
	emptyElement = regexp.MustCompile(`(<\w+[^<>]*)></\w+>`)
	rootPorts    = regexp.MustCompile(`( *<controller type="pci" model="pcie-root-port"/>\n)+`)
	hunkHeader   = regexp.MustCompile(`(?m)^@@.*$`)
)

func plan(t *testing.T, request string) *domain.Plan {
	return domaintest.Plan(t, request, domaintest.Host(), "/i")
}

func build(t *testing.T, request string) *libvirtxml.Domain {
	built, err := plan(t, request).Build()
	require.NoError(t, err)
	return built
}

// text returns the XML of a domain, with empty elements and repeated ports shortened.
func text(t *testing.T, d *libvirtxml.Domain) string {
	full, err := d.Marshal()
	require.NoError(t, err)
	return rootPorts.ReplaceAllStringFunc(emptyElement.ReplaceAllString(full, "$1/>"), func(ports string) string {
		first, _, _ := strings.Cut(ports, "\n")
		return fmt.Sprintf("%s <!-- %d times -->\n", first, strings.Count(ports, "\n"))
	}) + "\n"
}

// result returns the refusal of a request, or the difference of its domain to the plain guest.
func result(t *testing.T, request string) string {
	built, err := plan(t, request).Build()
	if err != nil {
		require.ErrorIs(t, err, driver.ErrInvalid)
		return "refused: " + err.Error() + "\n"
	}
	diff, err := difflib.GetUnifiedDiffString(difflib.UnifiedDiff{Context: 1,
		A: difflib.SplitLines(text(t, build(t, ""))), B: difflib.SplitLines(text(t, built))})
	require.NoError(t, err)
	if diff == "" {
		return "the plain guest\n"
	}
	return hunkHeader.ReplaceAllString(diff, "@@")
}

func golden(t *testing.T, path, got string) {
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got, "if the change is right: go test ./drivers/libvirt/domain -update")
}

func TestPlainGuest(t *testing.T) {
	t.Parallel()
	p := plan(t, "")
	golden(t, "testdata/plain.xml", text(t, build(t, "")))

	p.Disks[0].Format, p.Disks[0].Base = "qcow2", &domain.Disk{Path: "/image", Format: "raw"}
	built, err := p.Build()
	require.NoError(t, err)
	require.Equal(t, "/image", built.Devices.Disks[0].BackingStore.Source.File.File)
}

func TestCases(t *testing.T) {
	t.Parallel()
	for _, c := range domaintest.Load(t, "testdata/cases") {
		t.Run(c.Name, func(t *testing.T) {
			got := result(t, c.Request)
			require.Equal(t, strings.HasPrefix(c.Name, "refused-"), strings.HasPrefix(got, "refused: "), got)
			golden(t, c.Path, c.Request+domaintest.Separator+got)
		})
	}
}

// TestEveryKey checks each of Nova's keys: it changes the result of a case, or it is listed as ignored
// and changes nothing. The documentation names it either way.
func TestEveryKey(t *testing.T) {
	t.Parallel()
	keys, err := os.ReadFile("testdata/keys")
	require.NoError(t, err)
	page, err := os.ReadFile("../../../website/docs/virtual-hardware.md")
	require.NoError(t, err)
	effects, ignored, _ := strings.Cut(string(page), "## Keys without an effect")
	cases := domaintest.Load(t, "testdata/cases")
	for line := range strings.Lines(string(keys)) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		for _, key := range words[2:] {
			set, name := words[1]+" "+key+"=", "`"+strings.Replace(key, ".0", ".N", 1)+"`"
			if words[0] == "ignored" {
				require.Equal(t, "the plain guest\n", result(t, set+"1"), key)
				require.True(t, strings.Contains(ignored, name), "the documentation does not list %s", key)
				continue
			}
			matters := func(c domaintest.Case) bool {
				return strings.Contains(c.Request, set) &&
					result(t, c.Request) != result(t, strings.Replace(c.Request, set, "# ", 1))
			}
			if !slices.ContainsFunc(cases, matters) {
				t.Errorf("no case depends on %s", key)
			}
			if !strings.Contains(effects, name) {
				t.Errorf("the documentation does not describe %s", key)
			}
		}
	}
}

// TestPlace moves a guest between placements. The result is the domain that the destination would
// have built, with what libvirt added to the running guest.
func TestPlace(t *testing.T) {
	t.Parallel()
	const placement = `flavor quota:cpu_shares=100
		spec {"Placement": {"CPUs": [[%d],[%d],[%d],[%d]], "RealtimeCPUs": [3], "PageSizeKiB": 2048}}
		spec {"Placement": {"Cells": [{"HostCell": %d, "CPUs": [0,1,2,3], "MemoryMiB": 512}]}}
		spec {"Placement": {"Devices": [{"Address": %q, "MediatedType": "nvidia-35"}]}}`
	source := fmt.Sprintf(placement, 0, 1, 2, 3, 0, "0000:04:00.0")
	destination := fmt.Sprintf(placement, 8, 9, 12, 13, 1, "0000:84:00.0")
	running, want := build(t, source), build(t, destination)
	for _, d := range []*libvirtxml.Domain{running, want} {
		d.OS.Type.Machine = "pc-i440fx-7.2"
		d.Metadata.XML = `<a xmlns="other"><hardware/></a>` + d.Metadata.XML + `<b xmlns="other"/>`
	}
	domain.Place(running, plan(t, destination).Spec)
	require.Equal(t, text(t, want), text(t, running))
	require.Equal(t, "0000:84:00.0", domain.MediatedDevicesOf(running)[0].Parent)

	running = build(t, "flavor quota:cpu_shares=100\n"+`spec {"Placement": {"CPUs": [[1],[1],[1],[1]]}}`)
	domain.Place(running, plan(t, "").Spec)
	require.Equal(t, text(t, build(t, "flavor quota:cpu_shares=100")), text(t, running), "without a placement")
}

// An interface that is attached later is like one that the guest was made with.
func TestInterfaceFor(t *testing.T) {
	t.Parallel()
	for _, request := range []string{"", "image hw_vif_model=e1000",
		"flavor hw:virtio_packed_ring=true\nflavor quota:vif_inbound_average=100"} {
		request += "\n"
		nic := plan(t, "interface 1").Spec.Interfaces[0]
		require.Equal(t, build(t, request+"interface 1").Devices.Interfaces[0],
			domain.InterfaceFor(build(t, request), &nic, ""))
	}
}

func TestTraits(t *testing.T) {
	t.Parallel()
	traits := func(request string) []string {
		p := plan(t, request)
		return domain.Traits(p.Host, p.Settings)
	}
	require.Equal(t, []string{"COMPUTE_EPHEMERAL_ENCRYPTION", "COMPUTE_EPHEMERAL_ENCRYPTION_LUKS",
		"COMPUTE_FIRMWARE_BIOS", "COMPUTE_GRAPHICS_MODEL_NONE", "COMPUTE_NET_VIRTIO_PACKED", "COMPUTE_SOUND_MODEL_AC97"},
		traits(`host {"Devices": ["AC97"], "UEFI": [], "TPMVersions": []}`))
	all := traits(`host {"VirtType": "kvm", "StatelessFirmware": true}
		host {"SEV": {"Models": ["amd-sev", "amd-sev-es", "amd-sev-snp"]}}
		settings {"cpu_mode": "host-passthrough"}`)
	golden(t, "testdata/traits", strings.Join(all, "\n")+"\n")
}
