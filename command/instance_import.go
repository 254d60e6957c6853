package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/command/vmsource"
	"github.com/kilonova-cloud/kilonova/server/backup"
)

func init() {
	register(func() *definition {
		c := &instanceImport{networks: keyValues{}, properties: keyValues{}}
		return instanceResource.command(definition{name: "import", usage: "[options] SOURCE...", min: 1, max: -1,
			synopsis: "Copy a machine from another product", output: true, flags: c.flags, check: c.check,
			prose: "Creates a stopped instance with the hardware of a machine, and a volume for each of its disks. " +
				"SOURCE is one of:\n\n" +
				"  NAME.xml                 a domain of libvirt or of virt-v2v\n" +
				"  DIR                      the result of an export\n" +
				"  VMID.conf                a guest of Proxmox VE, on its host\n" +
				"  NAME.ova, NAME.ovf       an appliance\n" +
				"  openstack:CLOUD/SERVER   a server in a cloud of clouds.yaml\n" +
				"  FILE...                  disks, the root disk first; needs -flavor\n\n" +
				"The source is neither stopped nor changed. Repeat the command to continue a staged or broken " +
				"import: it sends only what differs. It needs Linux, qemu-img and qemu-nbd.",
		}, c.run)
	})
}

type instanceImport struct {
	req                  api.ImportRequest
	options              vmsource.Options
	flavor               string
	networks, properties keyValues
	interfaces           texts
	stage, force         bool

	machine *vmsource.Machine
	cloud   *vmsource.Cloud // nil unless that is the source
}

func (c *instanceImport) flags(set *flag.FlagSet) {
	set.StringVar(&c.req.Name, "name", "", "`NAME` of the instance. Default: that of the source")
	set.StringVar(&c.flavor, "flavor", "", "`FLAVOR` of the instance. Default: the smallest that fits")
	set.Var(c.networks, "network", "Connect the interfaces of a network or bridge to another network, as `OLD=NEW`, "+
		"or leave them out with OLD=; can be repeated. Default: the network of the same name")
	set.Var(&c.interfaces, "interface", "Add an interface, as `NETWORK[=MAC]`; can be repeated")
	set.Var(c.properties, "property", "Set an image property such as hw_firmware_type=uefi, as `KEY=VALUE`, or "+
		"remove it with KEY=; can be repeated")
	set.StringVar(&c.req.VolumeType, "volume-type", "", "Give all volumes this `TYPE`")
	set.StringVar(&c.req.Zone, "zone", "", "Create the instance in this `ZONE`")
	set.StringVar(&c.options.Format, "format", "", "`FORMAT` of disk files, such as raw. Default: by their headers")
	set.BoolVar(&c.options.FollowBacking, "follow-backing", false, "Read the backing files, data files and extents "+
		"that disks name. Only for disks that you trust")
	set.BoolVar(&c.req.DryRun, "dry-run", false, "Only print what the instance would get, and what is dropped")
	set.BoolVar(&c.stage, "stage", false, "Copy the disks, also of a running guest, but do not finish the import")
	set.BoolVar(&c.force, "force", false, "Accept that snapshots, devices of the host and TPM state are dropped")
}

func (c *instanceImport) check() error {
	for name := range c.properties {
		if !backup.IsHardwareProperty(name) {
			return usagef("invalid property %q (want one that describes hardware, such as hw_disk_bus)", name)
		}
	}
	return nil
}

func (c *instanceImport) run(ctx context.Context, q *request) error {
	ctx, stop := untilHangup(ctx)
	defer stop()
	line := &lateProgress{session: q.session}
	defer line.Stop()
	if err := c.read(ctx, q, line); err != nil {
		return err
	}
	if err := c.accept(ctx, q); err != nil {
		return err
	}
	if err := c.complete(ctx, q); err != nil {
		return err
	}
	begun, err := q.connection.native.BeginImport(ctx, c.req)
	if err != nil {
		return err
	}
	if c.machine.HasVariables() && !begun.TakesUEFIVariables {
		c.machine.Notes = append(c.machine.Notes, "The guest starts without its UEFI variables, because its flavor "+
			"requires secure boot or it has a BIOS.")
	}
	if c.req.DryRun {
		return q.print(importReport{begun, c.machine.Dropped, c.machine.Notes},
			func(w io.Writer) { c.describe(w, begun) })
	}
	c.describe(q.Err, begun)
	s := &importSender{client: q.connection.native, req: c.req, machine: c.machine, stage: c.stage, line: line}
	ended, err := s.run(ctx, begun)
	line.Stop()
	if err != nil {
		q.notef("The import is not finished. Repeat the command to continue it, or delete the instance %s.", begun.ID)
		return err
	}
	q.notef("Sent %s. %s", byteSize(s.sent.Load()), pick(c.stage,
		"Stop the source, and repeat the command without -stage within seven days.",
		"The instance is stopped. `kilonova instance start "+ended.ID+"` starts it."))
	return q.print(ended, func(w io.Writer) { _, _ = fmt.Fprintf(w, "%s  %s\n", ended.ID, printable(ended.Name)) })
}

// read sets the machine, with the changes that the flags ask for.
func (c *instanceImport) read(ctx context.Context, q *request, line *lateProgress) (err error) {
	place, inCloud := strings.CutPrefix(q.args[0], "openstack:")
	onlyDisks := !inCloud && !vmsource.IsDescriptor(q.args[0])
	if _, err := os.Stat(q.args[0]); onlyDisks && errors.Is(err, os.ErrNotExist) {
		return err
	}
	switch {
	case onlyDisks && c.flavor == "":
		return usagef("%s is taken for a disk, which needs -flavor (want *.xml, *.conf, *.ova or *.ovf for a "+
			"descriptor)", q.args[0])
	case !onlyDisks && c.options.Format != "":
		return usagef("-format is only for disk files")
	case inCloud && (len(q.args) > 1 || c.options.FollowBacking):
		return usagef("a server of OpenStack takes no further source, and no -follow-backing")
	case inCloud:
		c.cloud, c.machine, err = q.readFromCloud(ctx, place, line)
	default:
		c.machine, err = vmsource.Read(ctx, q.args, c.options)
	}
	if err != nil {
		return err
	}
	for name, value := range c.properties {
		c.machine.SetProperty(name, value)
	}
	for _, text := range c.interfaces {
		network, mac, _ := strings.Cut(text, "=")
		if err := c.machine.AddInterface(network, mac, ""); err != nil {
			return usagef("%v", err)
		}
	}
	return nil
}

// accept refuses a source that runs, loses something or is damaged, before anything is created.
func (c *instanceImport) accept(ctx context.Context, q *request) error {
	m := c.machine
	running, err := m.Running(ctx)
	switch {
	case err != nil:
		return err
	case c.req.DryRun:
		if running != "" {
			m.Notes = append(m.Notes, "The source is running, which only -stage accepts: "+running+".")
		}
		return nil
	case running != "" && !c.stage:
		return fmt.Errorf("the source is running: %s (want it stopped, or -stage for a first copy)", running)
	case len(m.Dropped) > 0 && !c.force:
		for _, what := range m.Dropped {
			q.notef("Dropped: %s", printable(what))
		}
		return errors.New("the import would drop a part of the machine (want -force)")
	}
	return m.Verify(ctx)
}

// complete fills the request with the manifest and with ids.
func (c *instanceImport) complete(ctx context.Context, q *request) (err error) {
	c.req.FlavorID, err = q.idOf(ctx, flavorResource, c.flavor)
	if err != nil {
		return err
	}
	if err := c.mapNetworks(ctx, q); err != nil {
		return err
	}
	c.req.Origin = c.machine.Origin()
	if c.cloud != nil { // its disks have no paths
		c.req.Origin = q.args[0]
	}
	c.req.Manifest, err = json.Marshal(c.machine.Manifest())
	return err
}

// importReport is the result of a dry run.
type importReport struct {
	api.Import
	Dropped []string `json:"dropped"`
	Notes   []string `json:"notes"` // about the source; the plan has those of the servers
}

// describe prints what the instance gets.
func (c *instanceImport) describe(w io.Writer, begun api.Import) {
	m, plan := c.machine, begun.Plan
	if plan == nil {
		_, _ = fmt.Fprintf(w, "The unfinished import %s of %s continues.\n", begun.ID, printable(begun.Name))
		return
	}
	rows := [][2]string{{"Name", begun.Name},
		{"Flavor", fmt.Sprintf("%s (%d vCPUs, %d MiB)", plan.Flavor, plan.VCPUs, plan.MemoryMiB)}}
	for i, v := range plan.Volumes {
		rows = append(rows, [2]string{fmt.Sprintf("Disk %d", i), fmt.Sprintf("%s -> %s (%d GiB, %s)", m.Disks[i].Name,
			v.Name, v.SizeGiB, cmp.Or(v.Bus, "default bus"))})
	}
	for i, p := range plan.Ports {
		parts := append([]string{cmp.Or(p.Network, p.NetworkID), cmp.Or(p.MAC, "new MAC address")}, p.Addresses...)
		rows = append(rows, [2]string{fmt.Sprintf("Interface %d", i), joined(parts)})
	}
	for _, name := range slices.Sorted(maps.Keys(plan.Properties)) {
		rows = append(rows, [2]string{name, plan.Properties[name]})
	}
	details(w, rows)
	for _, what := range m.Dropped {
		_, _ = fmt.Fprintf(w, "Dropped: %s\n", printable(what))
	}
	for _, note := range slices.Concat(m.Notes, plan.Notes) {
		_, _ = fmt.Fprintf(w, "Note: %s\n", printable(note))
	}
}
