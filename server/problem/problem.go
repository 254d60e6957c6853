// Package problem computes the one list of what is wrong with a cloud. `kilonova status`, the overviews of the
// dashboard, the metrics and the log all show that list.
//
// A check reads an index of the state for each list, so its cost depends on the number of problems and not on the size
// of the cloud. A scan reads many records or calls other servers, and runs in the background. Nothing is stored.
package problem

import (
	"cmp"
	"fmt"
	"slices"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Kind is a kind of problem. Each has a section in website/docs/problems.md, and an alert in packaging/prometheus.
type Kind struct {
	Name     string
	Severity string
	order    int
}

// Kinds has all kinds in the order of the list: the critical ones first, and causes before their effects.
var Kinds []*Kind

func newKind(name, severity string) *Kind {
	k := &Kind{Name: name, Severity: severity, order: len(Kinds)}
	Kinds = append(Kinds, k)
	return k
}

var (
	serverDown       = newKind("server-down", api.SeverityCritical)
	serverUnhealthy  = newKind("server-unhealthy", api.SeverityCritical)
	hostDown         = newKind("host-down", api.SeverityCritical)
	instancesUnknown = newKind("instances-unknown", api.SeverityCritical)
	instancePaused   = newKind("instance-paused", api.SeverityCritical)
	volumeLost       = newKind("volume-lost", api.SeverityCritical)
	objectsLost      = newKind("objects-lost", api.SeverityCritical)
	backupDamaged    = newKind("backup-damaged", api.SeverityCritical)
	disksLost        = newKind("disks-lost", api.SeverityCritical)
	jobDown          = newKind("job-down", api.SeverityCritical)
	balancerDown     = newKind("balancer-down", api.SeverityCritical)
	regionHeld       = newKind("region-held", api.SeverityCritical)

	coverDisks         = newKind("cover-disks", api.SeverityWarning)
	volumeKept         = newKind("volume-kept", api.SeverityWarning)
	diskFull           = newKind("disk-full", api.SeverityWarning)
	clockJumped        = newKind("clock-jumped", api.SeverityWarning)
	dutyFailing        = newKind("duty-failing", api.SeverityWarning)
	certificateExpires = newKind("certificate-expires", api.SeverityWarning)
	regionDown         = newKind("region-down", api.SeverityWarning)
	regionBehind       = newKind("region-behind", api.SeverityWarning)
	noHosts            = newKind("no-hosts", api.SeverityWarning)
	hostUnhealthy      = newKind("host-unhealthy", api.SeverityWarning)
	hostOrphans        = newKind("host-orphans", api.SeverityWarning)
	drainStuck         = newKind("drain-stuck", api.SeverityWarning)
	rebalancerStopped  = newKind("rebalancer-stopped", api.SeverityWarning)
	storeDown          = newKind("store-down", api.SeverityWarning)
	storeFull          = newKind("store-full", api.SeverityWarning)
	takeOverPending    = newKind("take-over-pending", api.SeverityWarning)
	unknownData        = newKind("unknown-data", api.SeverityWarning)
	volumeDegraded     = newKind("volume-degraded", api.SeverityWarning)
	volumeError        = newKind("volume-error", api.SeverityWarning)
	backupOverdue      = newKind("backup-overdue", api.SeverityWarning)
	backupSkipped      = newKind("backup-skipped", api.SeverityWarning)
	backupPolicyEmpty  = newKind("backup-policy-empty", api.SeverityWarning)
	backupMisdated     = newKind("backup-misdated", api.SeverityWarning)
	jobDegraded        = newKind("job-degraded", api.SeverityWarning)
	deploymentFailed   = newKind("deployment-failed", api.SeverityWarning)
	deploymentWaiting  = newKind("deployment-waiting", api.SeverityWarning)
	rolloutFailed      = newKind("rollout-failed", api.SeverityWarning)
	runFailed          = newKind("run-failed", api.SeverityWarning)
	balancerDegraded   = newKind("balancer-degraded", api.SeverityWarning)
	instanceError      = newKind("instance-error", api.SeverityWarning)
	instanceCrashed    = newKind("instance-crashed", api.SeverityWarning)
	notChecked         = newKind("not-checked", api.SeverityWarning)
)

const (
	// maxPerKind limits the problems of one kind in an answer, in the metrics and in one round of the log.
	maxPerKind = 100
	maxWhat    = 500 // bytes
)

// key identifies a problem while it lasts.
type key struct {
	kind    *Kind
	project structs.ProjectID // "" if only administrators see it
	subject string
}

type problem struct {
	key
	// what names no host if the problem has a project.
	what string
	// since is 0 if the state has no such time. The Finder then sets that at which it has first seen the problem.
	since structs.Time
	// next is the command to run next. nextOutside, if set, is that for an administrator in another project.
	next, nextOutside string
	// toProjects, if set, replaces what in the list of each project, although the problem belongs to none.
	toProjects string
}

func compare(a, b problem) int {
	return cmp.Or(cmp.Compare(a.kind.order, b.kind.order), cmp.Compare(a.project, b.project),
		cmp.Compare(a.subject, b.subject))
}

// view converts a problem for a caller whose token is for a project.
func (p problem) view(own structs.ProjectID) api.CloudProblem {
	v := api.CloudProblem{Kind: p.kind.Name, Severity: p.kind.Severity, ProjectID: string(p.project),
		Subject: p.subject, What: clip.Line(p.what, maxWhat), Since: api.Time{Time: p.since.Time().UTC()}, Next: p.next}
	if p.project != own {
		v.Next = cmp.Or(p.nextOutside, p.next)
	}
	return v
}

// limited returns up to maxPerKind problems of each kind, and the number of all by kind.
func limited(all []problem) (shown []problem, counts map[string]int) {
	counts = map[string]int{}
	for _, p := range all {
		counts[p.kind.Name]++
		if counts[p.kind.Name] <= maxPerKind {
			shown = append(shown, p)
		}
	}
	return shown, counts
}

// sorted puts problems in the order of the list, and keeps the first one of each key.
func sorted(all []problem) []problem {
	slices.SortStableFunc(all, compare)
	return slices.CompactFunc(all, func(a, b problem) bool { return a.key == b.key })
}

// command returns a command line of kilonova. It quotes the values, because users and hosts choose names.
func command(words string, values ...string) string {
	line := "kilonova " + words
	for _, v := range values {
		line += " " + shellescape.Quote(v)
	}
	return line
}

// counted returns a number with its noun, such as "2 slots".
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// because appends a reason, which may be empty, to a statement.
func because(statement, reason string) string {
	if reason == "" {
		return statement
	}
	return statement + ": " + reason
}
