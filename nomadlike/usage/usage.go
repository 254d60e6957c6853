// Package usage has the messages in which a host tells a server what it and its guests use. The measurements stay on
// the host, and never enter the state.
package usage

import (
	"math"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The values of a Point. Those of disks and networks are per second.
const (
	CPU    = iota // busy processors
	Memory        // bytes
	DiskReadBytes
	DiskWriteBytes
	DiskReads
	DiskWrites
	ReceivedBytes
	SentBytes
	Values // their number, which is part of the protocol
)

// Point has the means over some time. A value that was not measured is NaN.
type Point [Values]float32

// Gap returns a point without values.
func Gap() (p Point) {
	for i := range p {
		p[i] = float32(math.NaN())
	}
	return p
}

// Has reports whether a value was measured.
func (p *Point) Has(value int) bool { return !math.IsNaN(float64(p[value])) }

// Add adds the values that other has.
func (p *Point) Add(other Point) {
	for value, amount := range other {
		p.AddValue(value, amount)
	}
}

// AddValue adds an amount to one value, unless the amount is NaN.
func (p *Point) AddValue(value int, amount float32) {
	if !p.Has(value) {
		p[value] = amount
	} else if !math.IsNaN(float64(amount)) {
		p[value] += amount
	}
}

// Interval is the time between two samples.
const Interval = 15 * time.Second

// Range is a length of history.
type Range struct {
	Step   time.Duration
	Points int
}

// Ranges has the histories that hosts keep, by name.
var Ranges = map[string]Range{"1h": {Interval, 240}, "24h": {5 * time.Minute, 288}, "30d": {time.Hour, 720}}

// StepAt returns the number of the step that contains t.
func (r Range) StepAt(t time.Time) int64 { return t.UnixNano() / int64(r.Step) }

// Query is the message of Client.Usage, whose answer is a Report.
type Query struct {
	HostID    structs.HostID       `codec:"h"`
	Instances []structs.InstanceID `codec:"i,omitempty"`
	Counters  bool                 `codec:"c,omitempty"` // asks for the devices of each sample
	// Range asks for the history up to End: the sum over Instances, or without any that of the host.
	Range string       `codec:"r,omitempty"`
	End   structs.Time `codec:"e,omitempty"`
}

// Report has the last samples of a host, and of those requested guests that run.
type Report struct {
	Host    *Sample                        `codec:"h,omitempty"`
	Guests  map[structs.InstanceID]*Sample `codec:"g,omitempty"`
	History []Point                        `codec:"p,omitempty"`
	// GuestsOnly says that the host's values are the sums over its guests.
	GuestsOnly bool `codec:"o,omitempty"`
	// Unsupported says that the driver cannot measure guests.
	Unsupported bool `codec:"u,omitempty"`
	// Failures has the errors of the parts whose last attempt has failed.
	Failures map[string]string `codec:"f,omitempty"`
}

// The parts of a host's sampler.
const (
	PartGuests  = "guests"
	PartMachine = "machine"
	PartHistory = "history"
)

// Parts lists all parts.
var Parts = []string{PartGuests, PartMachine, PartHistory}

// Sample is one measurement of a guest or a machine. Except in Use and devices, 0 means unknown.
type Sample struct {
	// DetailsAt is the time of memory and devices, which a driver may read less often than the processor time.
	DetailsAt   time.Time     `codec:"-"`
	At          time.Time     `codec:"-"`
	Use         Point         `codec:"u"` // since the previous sample
	StartedAt   structs.Time  `codec:"s,omitempty"`
	CPUTime     time.Duration `codec:"c,omitempty"`
	MemoryBytes int64         `codec:"m,omitempty"`
	Disks       []Device      `codec:"d,omitempty"`
	NICs        []Device      `codec:"n,omitempty"`
	// CPUs and MemoryTotalBytes are the size of a machine.
	CPUs             int64 `codec:"cs,omitempty"`
	MemoryTotalBytes int64 `codec:"ms,omitempty"`
}

// Device has the counters of a disk or an interface, which reads the packets that it receives.
type Device struct {
	Device     string `codec:"d"`
	ReadBytes  int64  `codec:"rb"`
	Reads      int64  `codec:"r"`
	WriteBytes int64  `codec:"wb"`
	Writes     int64  `codec:"w"`
}
