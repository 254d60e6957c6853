package instances

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// UsagePeriod is Nova's instance_usage_audit_period: the length and the start of the periods for
// which usage is reported.
type UsagePeriod struct {
	Unit UsageUnit
	// Offset is the minute of an hour, the hour of a day, the day of a month or the month of a year
	// at which a period begins; 0 is the first.
	Offset int
}

// UsageUnit is the length of a UsagePeriod: an hour, day, month or year.
type UsageUnit string

// All usage units.
const (
	UsageHour  UsageUnit = "hour"
	UsageDay   UsageUnit = "day"
	UsageMonth UsageUnit = "month"
	UsageYear  UsageUnit = "year"
)

// usageOffsets are the least and the greatest offset of a unit. A month has no day beyond the 28th,
// which every month has.
var usageOffsets = map[UsageUnit][2]int{UsageHour: {0, 59}, UsageDay: {0, 23}, UsageMonth: {1, 28}, UsageYear: {1, 12}}

// ParseUsagePeriod reads a unit, or a unit, an @ and an offset, as "month@15".
func ParseUsagePeriod(text string) (UsagePeriod, error) {
	unit, offset, at := strings.Cut(text, "@")
	limits, known := usageOffsets[UsageUnit(unit)]
	if !known {
		return UsagePeriod{}, structs.Errorf(structs.KindInvalid,
			"%q is no period; hour, day, month or year is right, or one of them with an offset such as \"month@15\"",
			text)
	}
	p := UsagePeriod{Unit: UsageUnit(unit)}
	if !at {
		return p, nil
	}
	n, err := strconv.Atoi(offset)
	if err != nil || n < limits[0] || n > limits[1] {
		return UsagePeriod{}, structs.Errorf(structs.KindInvalid,
			"the offset of %q is wrong; a number from %d to %d is right", text, limits[0], limits[1])
	}
	p.Offset = n
	return p, nil
}

// String is what ParseUsagePeriod reads.
func (p UsagePeriod) String() string {
	if p.Offset == 0 {
		return string(p.Unit)
	}
	return fmt.Sprintf("%s@%d", p.Unit, p.Offset)
}

// begun is the newest beginning of a period that is not after t.
func (p UsagePeriod) begun(t time.Time) time.Time {
	t = t.UTC()
	first := max(p.Offset, usageOffsets[p.Unit][0])
	var at time.Time
	switch p.Unit {
	case UsageHour:
		at = time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), first, 0, 0, time.UTC)
	case UsageDay:
		at = time.Date(t.Year(), t.Month(), t.Day(), first, 0, 0, 0, time.UTC)
	case UsageYear:
		at = time.Date(t.Year(), time.Month(first), 1, 0, 0, 0, 0, time.UTC)
	default:
		at = time.Date(t.Year(), t.Month(), max(first, 1), 0, 0, 0, 0, time.UTC)
	}
	if at.After(t) {
		return p.prior(at)
	}
	return at
}

// prior is the beginning of the period before the one that begins at t.
func (p UsagePeriod) prior(t time.Time) time.Time {
	switch p.Unit {
	case UsageHour:
		return t.Add(-time.Hour)
	case UsageDay:
		return t.AddDate(0, 0, -1)
	case UsageYear:
		return t.AddDate(-1, 0, 0)
	}
	return t.AddDate(0, -1, 0)
}

// Last is the last period that was over before t: its end is before t, and t is not later than the
// end of the one that follows. The zero UsagePeriod is Nova's default, a month.
func (p UsagePeriod) Last(t time.Time) (begin, end time.Time) {
	end = p.begun(t)
	if end.Equal(t) {
		end = p.prior(end)
	}
	return p.prior(end), end
}

// UsageAudit is one host's part of one run of the usage audit: Nova's task log. That of HostID ""
// tells of the instances that no host of the cluster has, and ends the run.
type UsageAudit struct {
	structs.Meta
	Begin  structs.Time   `codec:"b"` // of the period
	End    structs.Time   `codec:"e"`
	HostID structs.HostID `codec:"h,omitempty"`
	Host   string         `codec:"n,omitempty"` // its name
	Count  int64          `codec:"c,omitempty"` // of instances that were alive in the period
	// these; they are kept until the next run, for who tells of them
	Instances []structs.InstanceID `codec:"i,omitempty"`
	At        structs.Time         `codec:"at"`
}

// Message is what Nova's task log says of a run that is done.
func (a *UsageAudit) Message() string {
	return fmt.Sprintf("Instance usage audit ran for host %s, %d instances in 0.0 seconds.", a.Host, a.Count)
}

// AliveIn reports whether an instance was launched before end and not yet terminated at begin.
func (i *Instance) AliveIn(begin, end structs.Time) bool {
	return !i.LaunchedAt.IsZero() && i.LaunchedAt < end && (i.TerminatedAt.IsZero() || i.TerminatedAt > begin)
}

// UsageAuditRequest is a part of a run: that of the hosts that are named, those that had theirs
// already excepted. Last is the run's end: a host that comes later has no instances.
type UsageAuditRequest struct {
	Begin structs.Time     `codec:"b"`
	End   structs.Time     `codec:"e"`
	Hosts []structs.HostID `codec:"h,omitempty"`
	Last  bool             `codec:"l,omitempty"`
	Now   structs.Time     `codec:"now"`
}

// UsageAuditPeriods is of how many periods the runs are kept.
const UsageAuditPeriods = 24

// Copy returns a deep copy.
func (a *UsageAudit) Copy() *UsageAudit {
	c := *a
	c.Instances = slices.Clone(a.Instances)
	return &c
}

var usageAuditTable = state.NewTable("usage_audits", func(v *UsageAudit) []string {
	return usageAuditKey(v.Begin, v.End, v.HostID)
})

// usageAuditKey sorts by the end of the period, the newest first.
func usageAuditKey(begin, end structs.Time, host structs.HostID) []string {
	return []string{fmt.Sprintf("%016x", ^uint64(end)), fmt.Sprintf("%016x", uint64(begin)), string(host)}
}

// GetUsageAudit returns a host's part of a period's audit, or nil.
func GetUsageAudit(r state.Reader, begin, end structs.Time, host structs.HostID) *UsageAudit {
	key := usageAuditKey(begin, end, host)
	return usageAuditTable.Get(r, key[0], key[1:]...)
}

// UsageAudits iterates over the audits that are kept, those of the newest period first.
func UsageAudits(r state.Reader) iter.Seq[*UsageAudit] { return usageAuditTable.All(r) }

// UsageAuditsOf iterates over the audits of one period, by host.
func UsageAuditsOf(r state.Reader, begin, end structs.Time) iter.Seq[*UsageAudit] {
	return usageAuditTable.Scan(r, "id", usageAuditKey(begin, end, "")[:2]...)
}

// PutUsageAudit writes an audit.
func PutUsageAudit(t *state.Txn, v *UsageAudit) { usageAuditTable.Put(t, v) }

// DeleteUsageAudit removes an audit; an unknown one is no error.
func DeleteUsageAudit(t *state.Txn, begin, end structs.Time, host structs.HostID) {
	usageAuditTable.Delete(t, usageAuditKey(begin, end, host)...)
}

// UsageAuditWrite runs the usage audit of a period for some hosts, each of them once.
var UsageAuditWrite = fsm.Register(29, "usage-audit", func(tx *state.Txn, r *UsageAuditRequest) (fsm.None, error) {
	if r.Begin >= r.End {
		return fsm.None{}, structs.Errorf(structs.KindInternal, "usage-audit needs a period")
	}
	ended := GetUsageAudit(tx, r.Begin, r.End, "") != nil
	runs := map[structs.HostID]*UsageAudit{}
	var order []structs.HostID
	for _, id := range r.Hosts {
		h := GetHost(tx, id)
		if h == nil || runs[id] != nil || GetUsageAudit(tx, r.Begin, r.End, id) != nil {
			continue
		}
		runs[id] = &UsageAudit{Begin: r.Begin, End: r.End, HostID: id, Host: h.Name, At: r.Now}
		order = append(order, id)
	}
	if ended { // all instances were told of: a host that came later has none of its own
		for _, id := range order {
			PutUsageAudit(tx, runs[id])
		}
		return fsm.None{}, nil
	}
	if r.Last {
		runs[""] = &UsageAudit{Begin: r.Begin, End: r.End, At: r.Now}
		order = append(order, "")
	}
	count := func(ins *Instance) {
		host := ins.HostID
		if host != "" && GetHost(tx, host) == nil {
			host = ""
		}
		if run := runs[host]; run != nil && ins.AliveIn(r.Begin, r.End) {
			run.Instances = append(run.Instances, ins.ID)
			run.Count++
		}
	}
	for _, host := range order {
		for _, ins := range SortedByProject(auditedOn(tx, host)) {
			count(ins)
		}
	}
	for ins := range AllDeletedInstances(tx) {
		count(ins)
	}
	for _, id := range order {
		PutUsageAudit(tx, runs[id])
	}
	if r.Last {
		forgetAudits(tx, r)
	}
	return fsm.None{}, nil
})

// auditedOn iterates over the instances that are not deleted and belong to the audit of a host. The host ""
// has those without a known host.
func auditedOn(r state.Reader, host structs.HostID) iter.Seq[*Instance] {
	if host != "" {
		return LiveInstancesOnHost(r, host)
	}
	found := slices.Collect(instanceTable.Scan(r, "hostless"))
	for i := firstOnHostFrom(r, ""); i != nil; i = firstOnHostFrom(r, i.HostID+"\x01") {
		if GetHost(r, i.HostID) == nil {
			found = slices.AppendSeq(found, LiveInstancesOnHost(r, i.HostID))
		}
	}
	slices.SortFunc(found, func(a, b *Instance) int { return cmp.Compare(a.ID, b.ID) })
	return slices.Values(found)
}

// firstOnHostFrom returns an instance of the first host from an id on that has any, or nil.
func firstOnHostFrom(r state.Reader, host structs.HostID) *Instance {
	for i := range state.ScanFrom(instanceTable, r, "host", string(host)) {
		return i
	}
	return nil
}

// forgetAudits drops what nobody needs of the runs before the one that ends: which instances they
// told of, and the oldest ones altogether.
func forgetAudits(tx *state.Txn, r *UsageAuditRequest) {
	periods := 0
	var begin, end structs.Time
	for _, a := range slices.Collect(UsageAudits(tx)) {
		if a.Begin != begin || a.End != end {
			periods++
			begin, end = a.Begin, a.End
		}
		switch ours := a.Begin == r.Begin && a.End == r.End; {
		case periods > UsageAuditPeriods && !ours:
			DeleteUsageAudit(tx, a.Begin, a.End, a.HostID)
		case len(a.Instances) > 0 && !ours:
			bare := a.Copy()
			bare.Instances = nil
			PutUsageAudit(tx, bare)
		}
	}
}
