package networks

import (
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The limits of a balancer.
const (
	MaxListeners   = 50
	MaxPools       = 50
	MaxMembers     = 1000 // those of a shared pool count once for each of its listeners
	MaxConnections = 20_000

	maxAllowed = 100 // prefixes of a listener
)

// Part has the attributes that listeners, pools, members and monitors share.
type Part struct {
	ID          string       `codec:"id"`
	Name        string       `codec:"name,omitempty"`
	Description string       `codec:"desc,omitempty"`
	Tags        []string     `codec:"tags,omitempty"`
	AdminDown   bool         `codec:"down,omitempty"`
	CreatedAt   structs.Time `codec:"created,omitempty"`
	UpdatedAt   structs.Time `codec:"updated,omitempty"`
}

// The protocols of listeners, pools and monitors. HTTPS is passed through. The last two are only those of pools.
const (
	ProtocolTCP     = "TCP"
	ProtocolHTTP    = "HTTP"
	ProtocolHTTPS   = "HTTPS"
	ProtocolProxy   = "PROXY"
	ProtocolProxyV2 = "PROXYV2"
)

// Listener accepts connections at a port of the VIP.
type Listener struct {
	Part
	Protocol string `codec:"proto"`
	Port     int    `codec:"port"`
	PoolID   string `codec:"pool,omitempty"`
	// ConnectionLimit is -1 if only MaxConnections applies.
	ConnectionLimit int            `codec:"max"`
	Allowed         []netip.Prefix `codec:"from,omitempty"` // the clients; none is all
	ForwardedFor    bool           `codec:"xff,omitempty"`  // adds the header X-Forwarded-For
	Timeouts        Timeouts       `codec:"t"`
}

// Timeouts has the time limits of a listener, in milliseconds. 0 means no limit.
type Timeouts struct {
	ClientData    int `codec:"cd"`
	MemberData    int `codec:"md"`
	MemberConnect int `codec:"mc"`
	Inspect       int `codec:"i,omitempty"`
}

// NewListener returns a listener with the defaults.
func NewListener() Listener {
	return Listener{ConnectionLimit: -1,
		Timeouts: Timeouts{ClientData: 50_000, MemberData: 50_000, MemberConnect: 5000}}
}

// The algorithms of pools.
const (
	RoundRobin       = "ROUND_ROBIN"
	LeastConnections = "LEAST_CONNECTIONS"
	SourceIP         = "SOURCE_IP"
)

// Pool has the members among which a listener chooses.
type Pool struct {
	Part
	Protocol  string       `codec:"proto"`
	Algorithm string       `codec:"alg"`
	Sticky    bool         `codec:"stick,omitempty"` // a client's address stays with its member
	Members   []PoolMember `codec:"m,omitempty"`
	Monitor   *Monitor     `codec:"mon,omitempty"`
}

// PoolMember is an address that receives connections.
type PoolMember struct {
	Part
	Address netip.Addr `codec:"a"`
	Port    int        `codec:"port"`
	// SubnetID is that of the address. The commands set it if it is "", and SubnetGiven says that a user has.
	SubnetID    structs.SubnetID `codec:"s,omitempty"`
	SubnetGiven bool             `codec:"sg,omitempty"`
	Weight      int              `codec:"w,omitempty"`
	Backup      bool             `codec:"bak,omitempty"`
	MonitorPort int              `codec:"mp,omitempty"` // 0 is Port
	// Rank is that of a job's slot. Only the members with the TopRank get connections.
	Rank Rank `codec:"r,omitempty"`
}

// TopRank returns the highest rank of the members. Unlike a group's name in DNS, a pool also uses RankNone: its
// monitor finds the guests that work although their hosts are silent.
func (p *Pool) TopRank() (top Rank) {
	for i := range p.Members {
		top = max(top, p.Members[i].Rank)
	}
	return top
}

// Monitor checks the members of a pool.
type Monitor struct {
	Part
	Type    string `codec:"t"`
	Delay   int    `codec:"d"`  // between two checks, in seconds
	Timeout int    `codec:"to"` // in seconds
	// Rise and Fall are the checks in a row after which a member is up or down.
	Rise int `codec:"up"`
	Fall int `codec:"fall"`
	// Method, Path and Codes are "" for ProtocolTCP. Codes is like "200", "200,202" or "200-204".
	Method string `codec:"meth,omitempty"`
	Path   string `codec:"path,omitempty"`
	Codes  string `codec:"codes,omitempty"`
}

// PartID returns the id of something that belongs to a job's balancer.
func PartID(parent, name string) string { return derivedID(parent, "balancer/"+name) }
