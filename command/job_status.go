package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return &definition{
			name: "job status", usage: "[options] [JOB]", synopsis: "Show a job and its slots", agent: true,
			output: true, anyJob: true, max: 1, run: runJobStatus,
			prose: "Shows the groups of a job with the addresses of their balancers, and " +
				"each slot with its state, its addresses, and the reason if it is " +
				"not available. The instance of a slot has the slot's name. Without a name it lists the jobs. " +
				regionsProse,
		}
	})
}

// jobClient returns the client for a command about a job.
func (s *session) jobClient(ctx context.Context, name string) (*api.Client, error) {
	if name == "" || strings.ContainsAny(name, "./") {
		return nil, usagef("invalid job name %q (want one of `kilonova job list`, not a file)", name)
	}
	c, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	project, err := c.idOf(ctx, projectResource, s.jobProject)
	return c.native.JobsOf(project), err
}

// jobStatus is the result of job status.
type jobStatus struct {
	Job   api.Job    `json:"job"`
	Slots []api.Slot `json:"slots"`
}

func runJobStatus(ctx context.Context, s *session, args []string) error {
	if len(args) == 0 {
		if s.jobProject != "" {
			return usagef("-project needs the name of a job (or use `kilonova job list -all-projects`)")
		}
		return new(jobList).run(ctx, s, nil)
	}
	client, err := s.jobClient(ctx, args[0])
	if err != nil {
		return err
	}
	if all, err := s.findRegionalJobs(ctx, client, args[0]); err != nil {
		return err
	} else if all != nil {
		return all.status(ctx)
	}
	var status jobStatus
	if status.Job, err = client.Job(ctx, args[0]); err != nil {
		return err
	}
	if status.Slots, err = client.JobSlots(ctx, args[0]); err != nil {
		return err
	}
	return s.print(status, status.write)
}

func (v jobStatus) write(w io.Writer) {
	j := &v.Job
	about := [][2]string{{"Name", j.Name}, {"Type", j.Type}, {"Status", jobState(j)},
		{"Version", fmt.Sprint(j.Version)}, {"Acts as", cmp.Or(j.UserName, j.UserID)},
		{"Changed", moment(j.UpdatedAt.Time)}}
	if j.Deployment != nil {
		about = append(about, [2]string{"Deployment", deploymentText(j.Deployment)})
	}
	if j.Run != nil {
		about = append(about, [2]string{"Last run", fmt.Sprint(j.Run.Number, " ", j.Run.Status)})
	}
	if !j.NextLaunch.IsZero() {
		about = append(about, [2]string{"Next launch", j.NextLaunch.Local().Format(time.DateTime + " MST")})
	}
	for _, warning := range j.Warnings {
		about = append(about, [2]string{"Warning", warning})
	}
	details(w, about)
	groups := [][]string{{"Group", "Count", "Extra", "Available", "Flavor", "Image", "DNS name"}}
	balancers := [][]string{{"Balancer", "Group", "Address", "Inside", "Serving", "Status"}}
	for _, g := range j.Groups {
		groups = append(groups, []string{g.Name, fmt.Sprint(g.Count), number(g.Extra), fmt.Sprint(g.Available),
			g.Flavor, g.Image, g.DNSName})
	}
	for _, b := range j.Balancers {
		balancers = append(balancers, []string{b.Name, b.Group, cmp.Or(b.FloatingAddress, b.Address), b.Address,
			fmt.Sprint(b.Serving), b.Status + pick(b.Reason == "", "", ": "+b.Reason)})
	}
	slots := [][]string{{"Slot", "Version", "State", "Address", "Reason"}}
	for _, x := range v.Slots {
		slots = append(slots, []string{x.Name, number(int(x.Version)), slotState(x.Run > 0, x.State),
			joined(slices.Concat(x.Addresses, x.FloatingIPs)), slotReason(&x)})
	}
	tables := pick(len(balancers) > 1, [][][]string{groups, balancers, slots}, [][][]string{groups, slots})
	if len(j.KeptDisks) > 0 {
		kept := keptDiskRows(j.KeptDisks)
		kept[0][0], kept[0][1] = "Kept disks", "Slot"
		tables = append(tables, kept)
	}
	for _, rows := range tables {
		_, _ = fmt.Fprintln(w)
		table(w, rows)
	}
}

// slotReason says why a slot is not as its job wants it, or "".
func slotReason(x *api.Slot) string {
	all := []string{x.Reason, pick(x.Drifted == nil, "", "drifted: "+joined(x.Drifted)),
		pick(x.Due == "", "", "a "+x.Due+" is due")}
	return strings.Join(slices.DeleteFunc(all, func(text string) bool { return text == "" }), "; ")
}
