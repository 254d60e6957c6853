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

	"github.com/kilonova-cloud/kilonova/client/drivermanager"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/drivers"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func init() {
	registerParent(groupOperate, "driver", "Check drivers",
		"Tries drivers without an agent. With the name of a built-in driver "+
			"it serves that\ndriver to the agent that started it.")
	register(func() *definition {
		c := &driverCheck{}
		return &definition{
			name: "driver check", usage: "[options] PROGRAM [ARG...]", synopsis: "Try a driver without an agent",
			output: true,
			min:    1, max: -1, run: c.run, flags: c.register,
			prose: "Starts a driver's program, gives it its settings, and asks what an agent asks\nbefore it uses " +
				"a driver. Prints what the driver can do and what is wrong with it.\n" +
				"PROGRAM is a path or the name of a built-in driver. No guest is touched. With\nproblems the exit " +
				"code is 1.",
		}
	})
}

type driverCheck struct{ config string }

func (c *driverCheck) register(set *flag.FlagSet) {
	set.StringVar(&c.config, "config", "", "Agent's configuration `FILE`, for the settings in its plugin block")
}

func (c *driverCheck) run(ctx context.Context, s *session, args []string) error {
	if slices.Contains(drivers.Names(), args[0]) {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		args = append([]string{self, "driver"}, args...)
	} else if _, err := exec.LookPath(args[0]); err != nil {
		return usagef("%v (want the path of a driver's program, or a built-in driver: %s)", err,
			strings.Join(drivers.Names(), ", "))
	}
	report := drivermanager.Check(ctx, drivermanager.CheckConfig{Command: args, Settings: c.settings, Stderr: s.Err})
	if err := s.print(report, func(w io.Writer) { writeReport(w, report) }); err != nil {
		return err
	}
	if len(report.Problems) > 0 {
		return exitError(ExitFailed)
	}
	return nil
}

func (c *driverCheck) settings(name string) (json.RawMessage, error) {
	if c.config == "" {
		return json.RawMessage("{}"), nil
	}
	return config.ReadDriverSettings(c.config, name)
}

func writeReport(w io.Writer, r *drivermanager.Report) {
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
	details(w, rows)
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
