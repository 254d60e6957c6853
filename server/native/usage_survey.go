package native

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const (
	surveyAtOnce      = 64 // hosts
	surveyTimeout     = 10 * time.Second
	maxSurveyWarnings = 10
	// sampleDelay keeps a step out of a history until all hosts have its sample. Otherwise sums would end in a dip.
	sampleDelay = 4 * time.Second
)

var noSample = &usage.Sample{Use: usage.Gap()}

type guestsByHost map[structs.HostID][]structs.InstanceID

func byHost(all ...*instances.Instance) guestsByHost {
	hosts := guestsByHost{}
	for _, i := range all {
		hosts[i.HostID] = append(hosts[i.HostID], i.ID)
	}
	return hosts
}

// survey has the answers of hosts about their usage.
type survey struct {
	span     usage.Range
	end      time.Time
	points   []usage.Point // the sum of all histories
	reports  map[structs.HostID]usage.Report
	warnings []string
}

// surveyHosts asks hosts about some of their guests, with the history of span unless that is "". A host that fails
// becomes a warning.
func surveyHosts(r *httpapi.Request, st state.Reader, hosts guestsByHost, span string) *survey {
	s := &survey{span: usage.Ranges[span], end: time.Now().Add(-sampleDelay), warnings: []string{},
		reports: map[structs.HostID]usage.Report{}}
	s.points = slices.Repeat([]usage.Point{usage.Gap()}, s.span.Points)
	admin := r.Caller.IsAdmin()
	ctx, cancel := context.WithTimeout(r.Context(), surveyTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(surveyAtOnce)
	for id, guests := range hosts {
		h := instances.GetHost(st, id)
		if h == nil {
			continue // its instances are shelved, or wait for a host
		}
		calls.Go(func() error {
			report, err := r.Core.HostUsage(ctx,
				&usage.Query{HostID: id, Instances: guests, Range: span, End: structs.TimeOf(s.end)})
			mu.Lock()
			defer mu.Unlock()
			s.warnings = append(s.warnings, usageWarnings(h, report, err, admin)...)
			if err == nil {
				for i := range min(len(s.points), len(report.History)) {
					s.points[i].Add(report.History[i])
				}
				report.History = nil
				s.reports[id] = *report
			}
			return nil
		})
	}
	_ = calls.Wait() // no call returns an error
	slices.Sort(s.warnings)
	s.warnings = slices.Compact(s.warnings)
	if more := len(s.warnings) - maxSurveyWarnings; more > 0 {
		s.warnings = append(s.warnings[:maxSurveyWarnings], fmt.Sprintf("and %d more", more))
	}
	return s
}

// usageWarnings says why a host's answer lacks values. Only administrators get its name and its errors.
func usageWarnings(h *instances.Host, report *usage.Report, err error, admin bool) (all []string) {
	warn := func(what, cause string) []string {
		if !admin {
			return append(all, "a host "+what)
		}
		return append(all, "host "+h.Name+" "+what+cause)
	}
	switch {
	case err != nil && h.Status == instances.HostDown:
		return warn("is down", "")
	case err != nil:
		return warn("does not answer", ": "+err.Error())
	case report.Unsupported:
		all = warn("has a driver that does not measure guests", "")
	}
	for part, cause := range report.Failures {
		switch {
		case part == usage.PartGuests:
			all = warn("cannot measure its guests", ": "+cause)
		case admin && part == usage.PartHistory:
			all = warn("cannot save its history", ": "+cause)
		case admin:
			all = warn("cannot measure itself", ": "+cause)
		}
	}
	return all
}

// guest returns the last sample of an instance, unless it has stopped since.
func (s *survey) guest(i *instances.Instance) *usage.Sample {
	if i.Power == instances.PowerShutdown {
		return noSample
	}
	return cmp.Or(s.reports[i.HostID].Guests[i.ID], noSample)
}

func (s *survey) history(current api.UsageRow) httpapi.Reply {
	start := s.end.Truncate(s.span.Step).Add(-time.Duration(s.span.Points-1) * s.span.Step)
	h := api.UsageHistory{Current: current, Start: api.Time{Time: start.UTC()},
		StepSeconds: int(s.span.Step.Seconds()), Warnings: s.warnings}
	for _, p := range s.points {
		h.Points = append(h.Points, viewUsage(p))
	}
	return httpapi.Reply{Body: h, Gzip: true}
}

// top answers with the busiest rows. With byShare, processors and memory count relative to each row's size.
func (s *survey) top(r *httpapi.Request, rows []api.UsageRow, byShare bool) httpapi.Reply {
	sum := func(a, b *float64) float64 {
		if a == nil || b == nil {
			return -1
		}
		return *a + *b
	}
	share := func(used *float64, size int64) float64 {
		if used == nil {
			return -1
		} else if byShare {
			return *used / float64(max(size, 1))
		}
		return *used
	}
	key := r.Query().Get("sort")
	load := func(row *api.UsageRow) float64 {
		switch key {
		case "memory":
			return share(row.MemoryUsedBytes, row.MemoryBytes)
		case "disk":
			return sum(row.DiskReadBytes, row.DiskWriteBytes)
		case "iops":
			return sum(row.DiskReads, row.DiskWrites)
		case "network":
			return sum(row.ReceivedBytes, row.SentBytes)
		}
		return share(row.CPUsUsed, row.CPUs)
	}
	slices.SortFunc(rows, func(a, b api.UsageRow) int {
		return cmp.Or(cmp.Compare(load(&b), load(&a)), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	shown := rows[:min(len(rows), rowLimit(r))]
	return httpapi.Reply{Body: api.UsageList{Rows: shown, Total: len(rows), Warnings: s.warnings}, Gzip: true}
}

func viewUsage(p usage.Point) api.Usage {
	value := func(i int) *float64 {
		if !p.Has(i) || math.IsInf(float64(p[i]), 0) {
			return nil
		}
		return new(math.Round(float64(p[i])*1000) / 1000)
	}
	return api.Usage{CPUsUsed: value(usage.CPU), MemoryUsedBytes: value(usage.Memory),
		DiskReadBytes: value(usage.DiskReadBytes), DiskWriteBytes: value(usage.DiskWriteBytes),
		DiskReads: value(usage.DiskReads), DiskWrites: value(usage.DiskWrites),
		ReceivedBytes: value(usage.ReceivedBytes), SentBytes: value(usage.SentBytes)}
}
