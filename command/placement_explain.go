package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	registerParent(groupOperate, "placement", "Show what fits on the hosts",
		"Simulates placements on a copy of the cluster's state. These commands change and reserve nothing.")
	register(func() *definition {
		c := &placementExplain{}
		return &definition{
			name: "placement explain", usage: "-flavor=FLAVOR -image=IMAGE [options]",
			synopsis: "Show how many instances fit, and why the others do not", agent: true, output: true,
			flags: c.flags, run: c.run,
			prose: "Places instances in a simulation. Administrators also see the hosts, the host that comes " +
				"nearest to taking one more, and changes that make all fit. The exit code is 1 unless all fit.",
		}
	})
}

type placementExplain struct {
	instance instanceRun
	request  api.PlanRequest
	without  texts
	add      api.AddHosts
	verbose  bool
}

func (c *placementExplain) flags(set *flag.FlagSet) {
	c.instance.placementFlags(set)
	set.IntVar(&c.request.Count, "count", 1, "`NUMBER` of instances, at most 10000")
	set.Func("hint", "Scheduler hint, `KEY=VALUE`, such as group=ID. May be given several times", c.addHint)
	set.Func("volume", "A new volume for each instance, `GIB[:TYPE]`. May be given several times", c.addVolume(false))
	set.Func("boot-volume", "Boot from a new volume, `GIB[:TYPE]`", c.addVolume(true))
	set.Var(&c.without, "without-host", "Place nothing on `HOST`. May be given several times")
	set.StringVar(&c.add.Like, "add-like", "", "Assume further, empty hosts like `HOST`")
	set.IntVar(&c.add.Count, "add-hosts", 0, "`NUMBER` of the hosts of -add-like. Default: 1")
	set.BoolVar(&c.verbose, "verbose", false, "Show the value of each weigher for the five best hosts")
}

// addHint makes a list of a hint that is given several times.
func (c *placementExplain) addHint(text string) error {
	pair := keyValues{}
	if c.request.Hints == nil {
		c.request.Hints = map[string]any{}
	}
	err := pair.Set(text)
	for key, value := range pair {
		switch old := c.request.Hints[key].(type) {
		case string:
			c.request.Hints[key] = []string{old, value}
		case []string:
			c.request.Hints[key] = append(old, value)
		default:
			c.request.Hints[key] = value
		}
	}
	return err
}

func (c *placementExplain) addVolume(boot bool) func(string) error {
	return func(text string) error {
		size, kind, _ := strings.Cut(text, ":")
		gib, err := strconv.ParseInt(size, 10, 32)
		if err != nil || gib < 1 {
			return errors.New("want a size in GiB and an optional type, for example 20 or 20:ssd")
		}
		c.request.Volumes = append(c.request.Volumes, api.PlanVolume{SizeGiB: gib, Type: kind, Boot: boot})
		return nil
	}
}

func (c *placementExplain) run(ctx context.Context, s *session, _ []string) error {
	switch {
	case c.request.Count < 1:
		return usagef("invalid -count %d (want at least 1)", c.request.Count)
	case c.add.Count < 0 || c.add.Count > 0 && c.add.Like == "":
		return usagef("invalid -add-hosts %d (want at least 1, and -add-like)", c.add.Count)
	}
	connection, _, options, err := c.instance.prepare(ctx, s, "")
	if err != nil {
		return err
	}
	request := planRequest(options, "")
	request.Count, request.Hints, request.Volumes = c.request.Count, c.request.Hints, c.request.Volumes
	if request.WithoutHosts = c.without; c.add.Like != "" {
		request.AddHosts = &api.AddHosts{Like: c.add.Like, Count: cmp.Or(c.add.Count, 1)}
	}
	plan, err := connection.native.Plan(ctx, request)
	if err != nil {
		return nameFlags(err)
	}
	s.notePartial(plan.Partial, "more instances may fit, and remedies may be missing")
	if c.verbose && plan.Placed > 0 && plan.Best == nil {
		s.notef("Only administrators see the weights of hosts.")
	}
	return failUnless(plan.Fits, s.print(plan, func(w io.Writer) {
		printPlan(w, &plan)
		if c.verbose && plan.Best != nil {
			printWeights(w, plan.Best)
		}
	}))
}

// notePartial says what follows if a simulation was cut short.
func (s *session) notePartial(partial bool, effect string) {
	if partial {
		s.notef("The simulation was cut short: %s.", effect)
	}
}

// failUnless returns err, or the exit code 1 without a message if ok is false.
func failUnless(ok bool, err error) error {
	if err == nil && !ok {
		return exitError(ExitFailed)
	}
	return err
}

// listedHosts is the number of hosts that the text of a plan names.
const listedHosts = 10

func printPlan(w io.Writer, p *api.Plan) {
	line := func(format string, args ...any) { _, _ = fmt.Fprintln(w, printable(fmt.Sprintf(format, args...))) }
	var hosts []string
	for _, h := range p.Hosts[:min(len(p.Hosts), listedHosts)] {
		hosts = append(hosts, fmt.Sprint(h.Host, " ", h.Count))
	}
	if more := len(p.Hosts) - len(hosts); more > 0 {
		hosts = append(hosts, "and "+count(more, "more host"))
	}
	line("%d of %d fit%s.", p.Placed, p.Count, pick(hosts == nil, "", ": "+joined(hosts)))
	if p.QuotaAllows < p.Count {
		line("The quota allows %d.", p.QuotaAllows)
	}
	if p.Refusal != "" {
		line("The next one is refused: %s", p.Refusal)
	}
	if m := p.NearestMiss; m != nil {
		line("Nearest miss: %s fails %s: %s.", m.Host, count(len(m.Filters), "filter"), strings.Join(m.Reasons, "; "))
	}
	if len(p.Remedies) > 0 {
		line("Each of these makes all fit:")
	}
	for _, r := range p.Remedies {
		line("  %s", remedyText(r))
	}
	if !p.Fits && p.Refusal == "" {
		printRefusals(w, p.Explanation)
	}
}

func remedyText(r api.Remedy) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(r.Quota)) {
		parts = append(parts, fmt.Sprintf("raise the quota of %s to %d", name, r.Quota[name]))
	}
	if r.EnableHosts != nil {
		parts = append(parts, "enable "+joined(r.EnableHosts))
	}
	if a := r.AddHosts; a != nil {
		parts = append(parts, fmt.Sprintf("add %s like %s", count(a.Count, "host"), a.Like))
	}
	for _, m := range r.Migrations {
		parts = append(parts, fmt.Sprintf("live-migrate %s from %s to %s", m.InstanceID, m.From, m.To))
	}
	return strings.Join(parts, " and ")
}

func printWeights(w io.Writer, best []api.HostWeight) {
	weighers := slices.Sorted(maps.Keys(best[0].Weighers))
	rows := [][]string{append([]string{"Host", "Weight"}, weighers...)}
	for _, h := range best {
		row := []string{h.Host, fmt.Sprintf("%.3f", h.Weight)}
		for _, name := range weighers {
			row = append(row, fmt.Sprintf("%.3f", h.Weighers[name]))
		}
		rows = append(rows, row)
	}
	_, _ = fmt.Fprintln(w)
	table(w, rows)
}
