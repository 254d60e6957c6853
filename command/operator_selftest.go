package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/command/selftest"
	"github.com/kilonova-cloud/kilonova/internal/termtext"
	"github.com/kilonova-cloud/kilonova/version"
)

func init() {
	register(func() *definition {
		c := &operatorSelftest{}
		return &definition{
			name: "operator selftest", usage: "[options]", synopsis: "Prove that guests work on each host",
			agent: true, output: true, flags: c.flags, run: c.run,
			check: func() error { return usageIf(c.timeout <= 0, "invalid -timeout %s (want more than 0)", c.timeout) },
			prose: "Boots a guest on each host, and tries its console log, metadata, a packet of full size to " +
				"another host, a security group, a floating IP, a volume, a snapshot, and a cold and a live " +
				"migration. It skips what a driver does not declare. A step that fails prints its likely cause " +
				"and cure, and the exit code is 1. The output has no secrets. For administrators.\n\n" +
				"The test works in a project of its own, which it deletes with all its resources, also after an " +
				"interrupt. If it is killed, the next run does that.",
		}
	})
}

type operatorSelftest struct {
	hosts          texts
	image, network string
	apiOnly        bool
	timeout        time.Duration

	report selftestReport
	lines  io.Writer // gets the report as text, while the test runs
}

type selftestReport struct {
	Passed        bool              `json:"passed"`
	Version       string            `json:"version"`
	ServerVersion string            `json:"server_version"`
	Region        string            `json:"region"`
	Image         string            `json:"image"`
	Hosts         []selftest.Host   `json:"hosts"`
	Steps         []selftest.Result `json:"steps"`
}

func (c *operatorSelftest) flags(set *flag.FlagSet) {
	set.Var(&c.hosts, "host", "Test this `HOST`; can be repeated. Another one may get its peer and its migrations. "+
		"Default: all but bare metal")
	set.StringVar(&c.image, "image", "", "Boot this `IMAGE`: a Linux with cloud-init. Default: a distribution's image "+
		"that the cloud has, or a blank disk for -api-only and the fake driver")
	set.StringVar(&c.network, "network", "", "Put the guests on this existing `NETWORK`. Default: a new one, or a "+
		"shared one for hosts with virtual switches")
	set.BoolVar(&c.apiOnly, "api-only", false, "Check only what the API shows, and nothing inside the guests; "+
		"for images without cloud-init or a shell")
	set.DurationVar(&c.timeout, "timeout", 15*time.Minute, "Fail a step after this `DURATION`, such as 30m")
}

func (c *operatorSelftest) run(ctx context.Context, s *session, _ []string) error {
	ctx, stop := untilHangup(ctx)
	defer stop()
	signal.Ignore(syscall.SIGPIPE) // Ctrl-C also ends a tee, and a write to it must not prevent the clean-up
	l, err := s.login(ctx)
	if err != nil {
		return err
	}
	if l.Auth.ApplicationCredentialSecret != "" {
		return errors.New("an application credential cannot log in to the test's project (want a password or a token)")
	}
	admin, err := s.general.connect(ctx, l)
	if err != nil {
		return err
	}
	all, err := admin.native.Hosts(ctx)
	if api.IsStatus(err, http.StatusForbidden) {
		return fmt.Errorf("%w (want the login of an administrator)", err)
	}
	if err != nil {
		return err
	}
	server, err := admin.native.Self(ctx)
	if err != nil {
		return err
	}
	projects, err := newTestProjects(s, admin, server.Region)
	if err != nil {
		return err
	}
	asText := !s.output.json && s.output.parsed == nil
	c.lines = pick(asText, s.Out, s.Err)
	if err := projects.removeAbandoned(ctx, c.add); err != nil {
		return err
	}
	chosen, err := c.chooseHosts(s, all)
	if err != nil {
		return err
	}
	image, err := c.chooseImage(ctx, admin, chosen)
	if err != nil {
		return err
	}
	test := &selftest.Test{APIOnly: c.apiOnly, Timeout: c.timeout, Report: c.add}
	test.NetworkID, err = admin.idOf(ctx, networkResource, c.network)
	if err != nil {
		return err
	}

	c.begin(server, image, chosen)
	project, err := projects.create(ctx)
	if err != nil {
		return err
	}
	err = prepareSelftest(ctx, l, project, image, test)
	if err == nil {
		err = test.Run(ctx, chosen, all)
	}
	if ctx.Err() != nil {
		s.notef("Cleaning up. After a second interrupt, the next run does that.")
	}
	c.add(project.remove(context.WithoutCancel(ctx)))
	err = c.finish(s, err)
	return pick[error](ctx.Err() != nil, exitError(ExitInterrupted), err)
}

func (c *operatorSelftest) chooseHosts(s *session, all []api.Host) (chosen []api.Host, _ error) {
	named := map[string]bool{}
	for _, name := range c.hosts {
		if name == "" {
			return nil, usagef("empty -host (want the id or name of a host)")
		}
		h, err := chooseHost(all, name)
		if err != nil {
			return nil, err
		}
		named[h.ID] = true
	}
	for _, h := range all {
		switch {
		case len(named) == 0 && selftest.IsBareMetal(&h):
			s.notef("%s is tested only with -host: it is bare metal, and erasing it afterwards can take hours.", h.Name)
		case len(named) == 0 || named[h.ID]:
			chosen = append(chosen, h)
		}
	}
	if !slices.ContainsFunc(chosen, func(h api.Host) bool { return !h.Disabled }) {
		return nil, errors.New("none of the hosts to test is enabled; `kilonova host status` lists the hosts")
	}
	slices.SortFunc(chosen, func(a, b api.Host) int { return cmp.Compare(a.Name, b.Name) })
	return chosen, nil
}

// prepareSelftest gives the test its project and its image, which is nil for a blank disk.
func prepareSelftest(ctx context.Context, l *cloud.Login, project *testProject, image *images.Image,
	test *selftest.Test) error {
	inside, err := project.logIn(ctx, l)
	if err != nil {
		return err
	}
	test.Native = inside.native
	test.Sweep = func(ctx context.Context) error { return project.sweep(ctx, test.Image.ID) }
	test.ProjectID, test.Prefix = project.id, project.prefix()
	for field, r := range map[*selftest.API]*resource{&test.Compute: instanceResource, &test.Images: imageResource,
		&test.Network: networkResource, &test.Volume: volumeResource} {
		in, err := r.api(inside)
		optional := r == networkResource || r == volumeResource
		if optional && errors.As(err, new(*gophercloud.ErrEndpointNotFound)) {
			continue
		}
		if err != nil {
			return err
		}
		*field = in.call
	}
	if image == nil {
		test.Image, err = uploadBlankImage(ctx, inside, project.prefix()+"blank")
		return err
	}
	test.Image = sizeForImage(image)
	return nil
}

func (c *operatorSelftest) printf(format string, args ...any) {
	_, _ = fmt.Fprintln(c.lines, termtext.Clean(fmt.Sprintf(format, args...)))
}

func (c *operatorSelftest) begin(server api.Self, image *images.Image, hosts []api.Host) {
	r := &c.report
	*r = selftestReport{Version: version.Get().String(), ServerVersion: server.Version, Region: server.Region,
		Image: "blank", Steps: r.Steps}
	if image != nil {
		r.Image = cmp.Or(image.Name, image.ID)
	}
	c.printf("%s\nServer %s, region %s, image %s\n", r.Version, r.ServerVersion, r.Region, printable(r.Image))
	for _, h := range hosts {
		host := selftest.Describe(&h)
		r.Hosts = append(r.Hosts, host)
		var versions []string
		for _, name := range slices.Sorted(maps.Keys(host.Versions)) {
			versions = append(versions, name+" "+host.Versions[name])
		}
		c.printf("%s: driver %s, accelerator %s, CPU %s\n  %s", host.Name, host.Driver, host.Accelerator, host.CPU,
			joined(versions))
		for _, check := range host.FailedChecks {
			c.printf("  fails its check %s", check)
		}
	}
	c.printf("")
}

func (c *operatorSelftest) add(r selftest.Result) {
	c.report.Steps = append(c.report.Steps, r)
	width := 0
	for _, h := range c.report.Hosts {
		width = max(width, len(h.Name))
	}
	status := pick(r.Status == selftest.Failed, "FAILED", r.Status)
	c.printf("%-*s  %-16s  %-7s %6.1fs  %s", width, r.Host, r.Step, status, r.Seconds, r.Text)
	if r.Cause != "" {
		c.printf("  Likely cause: %s\n  Cure: %s", r.Cause, strings.ReplaceAll(r.Cure, "\n", "\n    "))
	}
}

// finish ends the report, also of a test that has stopped with an error.
func (c *operatorSelftest) finish(s *session, stopped error) error {
	counts := map[string]int{}
	for _, r := range c.report.Steps {
		counts[r.Status]++
	}
	c.report.Passed = stopped == nil && counts[selftest.Failed] == 0
	c.printf("\n%d passed, %d failed, %d skipped%s.", counts[selftest.Passed], counts[selftest.Failed],
		counts[selftest.Skipped], pick(stopped == nil, "", "; the other steps have not run"))
	if err := cmp.Or(stopped, s.print(c.report, func(io.Writer) {})); err != nil || c.report.Passed {
		return err
	}
	return exitError(ExitFailed)
}
