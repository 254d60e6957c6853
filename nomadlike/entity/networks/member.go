package networks

import (
	"net/netip"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Member is the part that a port has in a group of a job: its name in DNS, and its checks.
type Member struct {
	Name string `codec:"n"` // GROUP.JOB, within the port's project
	Rank Rank   `codec:"r,omitempty"`
	// Checks are those of the first port of a slot. Verdict is what the state has for the number Boot, so
	// the host reports when it finds another.
	Checks  []Check `codec:"c,omitempty"`
	Boot    uint64  `codec:"b,omitempty"`
	Verdict Verdict `codec:"v,omitempty"`
	// Admits has the VIPs of the group's balancers, each with the port that it may connect to.
	Admits []Admission `codec:"lb,omitempty"`
}

// Admission lets an address connect to a TCP port of a guest, whatever its security groups say.
type Admission struct {
	From netip.Addr `codec:"f"`
	Port int        `codec:"p"`
}

// Checked reports whether the port has checks. m may be nil.
func (m *Member) Checked() bool { return m != nil && len(m.Checks) > 0 }

func (m *Member) equal(o *Member) bool {
	return m == o || m != nil && o != nil && m.Name == o.Name && m.Rank == o.Rank && m.Boot == o.Boot &&
		m.Verdict == o.Verdict && slices.Equal(m.Checks, o.Checks) && slices.Equal(m.Admits, o.Admits)
}

// Rank orders the members of a group. Its name stands for those with the highest rank, but never for RankNone.
type Rank uint8

// The ranks of a member.
const (
	RankNone Rank = iota
	RankRunning
	RankAvailable
)

// Check is a test of a guest by its host.
type Check struct {
	Name     string        `codec:"n"`
	Port     int           `codec:"p"`
	Path     string        `codec:"path,omitempty"` // of an HTTP GET that wants 2xx; "" only connects
	TLS      bool          `codec:"tls,omitempty"`  // without verification
	Interval time.Duration `codec:"i"`
	Timeout  time.Duration `codec:"t"`
	Failures int           `codec:"f"` // in a row, from which it fails
	// Program, in place of a port, is the digest of what the guest's runner must report as running.
	Program string `codec:"prog,omitempty" json:",omitempty"`
}

// Verdict is the result of all checks of a port.
type Verdict uint8

// The verdicts of checks.
const (
	Unchecked Verdict = iota
	Passing
	Failing
)

// SetMember changes the Member of a port, if the instance still has it. Users see no change of the port.
func SetMember(tx *state.Txn, id structs.PortID, ins structs.InstanceID, m *Member) {
	if old := GetPort(tx, id); old != nil && ins != "" && old.DeviceID == string(ins) && !old.Member.equal(m) {
		p := old.Copy()
		p.Member = m
		portTable.Put(tx, p)
	}
}
