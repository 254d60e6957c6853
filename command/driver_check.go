package command

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client/configdrive"
	"github.com/kilonova-cloud/kilonova/client/drivermanager"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/drivers"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/local"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/probe"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func init() {
	registerParent(groupOperate, "driver", "Check drivers",
		"Tries drivers without an agent. With the name of a built-in driver "+
			"it serves that\ndriver to the agent that started it.")
	register(func() *definition {
		c := &driverCheck{connect: local.Connect, tempDir: os.TempDir()}
		return &definition{
			name: "driver check", usage: "[options] PROGRAM [ARG...]", synopsis: "Try a driver without an agent",
			output: true,
			min:    1, max: -1, run: c.run, flags: c.register,
			prose: "Starts a driver's program, gives it its settings, and asks what an agent asks\nbefore it uses " +
				"a driver. Prints what the driver can do and what is wrong with it.\n" +
				"PROGRAM is a path or the name of a built-in driver. No existing guest is\ntouched. With problems " +
				"the exit code is 1.\n\nFor hyperv it then has the driver create, snapshot and destroy guests " +
				"on a private\nswitch. If that fails, the exit code is 1: please report the output as a bug. " +
				"It\nalso notes where Hyper-V differs from the simulator. All that takes some minutes,\nand makes " +
				"and removes small virtual machines named " + probe.Prefix + "* and\n" + probe.GuestName +
				". Run one such check at a time.",
		}
	})
}

type driverCheck struct {
	config  string
	connect func() (wmi.Service, wmi.Machine, error) // for the probe of Hyper-V
	tempDir string
}

type driverReport struct {
	*drivermanager.Report
	Probe *probe.Report `json:"probe,omitempty"`
}

func (c *driverCheck) register(set *flag.FlagSet) {
	set.StringVar(&c.config, "config", "", "Agent's configuration `FILE`, for the settings in its plugin block")
}

func (c *driverCheck) run(ctx context.Context, s *session, args []string) error {
	program := args[0]
	if slices.Contains(drivers.Names(), program) {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		args = append([]string{self, "driver"}, args...)
	} else if _, err := exec.LookPath(program); err != nil {
		return usagef("%v (want the path of a driver's program, or a built-in driver: %s)", err,
			strings.Join(drivers.Names(), ", "))
	}
	report := drivermanager.Check(ctx, drivermanager.CheckConfig{Command: args, Settings: c.settings, Stderr: s.Err})
	return c.finish(ctx, s, program, &driverReport{Report: report})
}

// finish probes a healthy Hyper-V host, and prints the report.
func (c *driverCheck) finish(ctx context.Context, s *session, program string, report *driverReport) error {
	if program == hyperv.Name && len(report.Problems) == 0 {
		s.notef("Trying Hyper-V with temporary virtual machines. This takes some minutes.")
		if err := c.probe(ctx, report); err != nil {
			report.Problems = append(report.Problems, "probe Hyper-V: "+err.Error())
		}
	}
	if err := s.print(report, func(w io.Writer) { writeReport(w, report) }); err != nil {
		return err
	}
	switch {
	case report.Probe != nil && ctx.Err() != nil:
		return ctx.Err()
	case len(report.Problems) > 0:
		return exitError(ExitFailed)
	}
	return nil
}

func (c *driverCheck) probe(ctx context.Context, report *driverReport) error {
	settings, err := c.settings(hyperv.Name)
	if err != nil {
		return err
	}
	service, machine, err := c.connect()
	if err != nil {
		return err
	}
	defer service.Close()
	report.Probe, err = probe.Run(ctx, service, machine,
		probe.Config{TempDir: c.tempDir, Settings: settings, WriteConfigDrive: writeProbeDrive})
	for _, result := range report.Probe.Driver {
		if result.Outcome != probe.Confirmed {
			report.Problems = append(report.Problems, result.Step+": "+printable(result.Seen))
		}
	}
	return err
}

func writeProbeDrive(path string) error {
	files := []guestdata.File{{Path: "openstack/latest/meta_data.json", Body: []byte("{}")}}
	return configdrive.Write(path, configdrive.ISO9660, files, time.Now())
}

func (c *driverCheck) settings(name string) (json.RawMessage, error) {
	if c.config == "" {
		return json.RawMessage("{}"), nil
	}
	return config.ReadDriverSettings(c.config, name)
}

func writeReport(w io.Writer, r *driverReport) {
	var rows [][2]string
	if r.Name != "" {
		rows = append(rows, [][2]string{{"Driver", r.Name}, {"Protocol version", fmt.Sprint(r.ProtocolVersion)}}...)
	}
	if c := r.Capabilities; c != nil {
		lacks := slices.DeleteFunc(driver.OptionalMethods(), func(m string) bool {
			return slices.Contains(c.Methods, m)
		})
		rows = append(rows, [][2]string{
			{"Version", c.Version}, {"Image formats", strings.Join(c.ImageFormats, ", ")},
			{"Interfaces", join(c.InterfaceKinds)},
			{"Volumes", join(c.VolumeKinds)}, {"Methods", strings.Join(c.Methods, ", ")},
			{"Lacks", strings.Join(lacks, ", ")},
			{"Traits", strings.Join(c.Traits, ", ")},
		}...)
	}
	if f := r.Fingerprint; f != nil {
		i := &f.Inventory
		rows = append(rows, [][2]string{
			{"Hypervisor", fmt.Sprintf("%s %d", f.HypervisorType, f.HypervisorVersion)},
			{"Inventory", fmt.Sprintf("%d VCPUs, %d MiB, %d GiB, %d NUMA cells, %d devices", i.VCPUs, i.MemoryMiB,
				i.DiskGiB, len(i.Cells), len(i.Devices))},
			{"Health", f.HealthDescription}, {"Guests", fmt.Sprint(r.Guests)},
		}...)
	}
	if p := r.Probe; p == nil {
		details(w, rows)
	} else {
		details(w, append(rows, [][2]string{{"Windows", p.Windows}, {"Assumptions", fmt.Sprintf(
			"%d confirmed, %d wrong, %d not reached", p.Count(probe.Confirmed), p.Count(probe.Wrong),
			p.Count(probe.NotReached))}}...))
		for _, result := range slices.Concat(p.Results, p.Driver) {
			fmt.Fprintf(w, "%-11s  %s: assumed %s; seen %s\n", result.Outcome, result.Step, result.Assumed,
				printable(result.Seen))
		}
		if p.Count(probe.Wrong) > 0 {
			fmt.Fprintf(w, "Note: Hyper-V contradicts %s of the simulator. Please report this output.\n",
				count(p.Count(probe.Wrong), "assumption"))
		}
	}
	for _, p := range r.Problems {
		fmt.Fprintf(w, "Problem: %s\n", p)
	}
	if len(r.Problems) == 0 {
		fmt.Fprintln(w, "No problems found.")
	}
}

func join[T ~string](names []T) string {
	texts := make([]string, len(names))
	for i, n := range names {
		texts[i] = string(n)
	}
	return strings.Join(texts, ", ")
}
