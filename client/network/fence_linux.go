package network

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
)

const (
	// fenceTable is apart from the filters, so that it survives when their table is replaced.
	fenceTable = tableName + "-fence"
	// fencedSet has the MAC addresses of the silenced devices.
	fencedSet = "fenced"
	// fenceTime is how long one announcement silences a device. Each regular check of the new host
	// repeats it. The limit keeps a single forged frame from blocking an address for ever.
	fenceTime = 10 * time.Minute
	// announceRepeats is how often a new link is announced again, announceInterval apart. A bridge
	// port drops frames for up to a second after its start.
	announceRepeats = 3
)

// loadFences replaces the rules of the fences. Silenced devices stay silent unless lift is set,
// which is right only for fences that have just come from the servers.
func (d *dataplane) loadFences(fences []fence, lift bool) error {
	if len(fences) == 0 {
		return deleteTables(d.host.ns, fenceTable)
	}
	load := func(flush bool) error {
		return d.filters.commit(func(c *nftables.Conn) error {
			addFences(c, fences, flush)
			return nil
		})
	}
	// The old rules stay active until the transaction commits, and a flush misses the entries that they
	// add in that time. So replace the rules first, and flush the set in a second transaction.
	err := load(false)
	if err == nil && lift && d.isFenced() {
		err = load(true)
	}
	if err != nil {
		return fmt.Errorf("load the fences of external addresses: %w", err)
	}
	return nil
}

func addFences(c *nftables.Conn, fences []fence, flush bool) {
	t := transaction{Conn: c, bridge: c.AddTable(&nftables.Table{Name: fenceTable, Family: nftables.TableFamilyBridge})}
	t.FlushTable(t.bridge) // keeps the elements of sets
	fenced := &nftables.Set{Table: t.bridge, Name: fencedSet, KeyType: nftables.TypeEtherAddr, Dynamic: true,
		HasTimeout: true}
	t.addSet(fenced)
	if flush {
		t.FlushSet(fenced)
	}
	t.hook(t.bridge, "announcements", nftables.ChainHookPrerouting, -100, takeoverRules(fences)...)
	t.hook(t.bridge, "silence", nftables.ChainHookForward, -10, silenceRules()...)
}

// isFenced reports whether a device is silenced.
func (d *dataplane) isFenced() bool {
	c, err := connect(d.host.ns)
	if err != nil {
		return false
	}
	table := &nftables.Table{Name: fenceTable, Family: nftables.TableFamilyBridge}
	elements, _ := c.GetSetElements(&nftables.Set{Table: table, Name: fencedSet}) // fails without fences
	return len(elements) > 0
}

// takeoverRules returns the rules that add devices to fencedSet.
func takeoverRules(fences []fence) [][]expr.Any {
	rules := [][]expr.Any{{load(expr.PayloadBaseLLHeader, 12, 2),
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binary.BigEndian.AppendUint16(nil, etherTakeover)},
		&expr.Verdict{Kind: expr.VerdictAccept}}}
	for _, f := range fences {
		address := f.address.As16()
		rules = append(rules, slices.Concat(deviceBegins(expr.MetaKeyIIFNAME, f.uplink),
			equal(expr.PayloadBaseNetworkHeader, 0, address[:]),
			[]expr.Any{load(expr.PayloadBaseNetworkHeader, 16, 8),
				&expr.Cmp{Op: expr.CmpOpGt, Register: 1, Data: binary.BigEndian.AppendUint64(nil, f.generation)},
				&expr.Immediate{Register: 1, Data: macBytes(f.mac)},
				&expr.Dynset{SrcRegKey: 1, SetName: fencedSet, Operation: unix.NFT_DYNSET_OP_UPDATE,
					Timeout: fenceTime}}))
	}
	return rules
}

// silenceRules returns the rules that drop frames from and to the devices in fencedSet. They also
// check the name of the device, because a port of another network may have the same MAC address.
func silenceRules() [][]expr.Any {
	dropFenced := func(offset uint32) []expr.Any {
		return []expr.Any{load(expr.PayloadBaseLLHeader, offset, 6),
			&expr.Lookup{SourceRegister: 1, SetName: fencedSet}, &expr.Verdict{Kind: expr.VerdictDrop}}
	}
	var rules [][]expr.Any
	for _, prefix := range []string{gatewayPrefix, floatingPrefix, transitPrefix, balancerPrefix} {
		rules = append(rules, slices.Concat(deviceBegins(expr.MetaKeyIIFNAME, prefix), dropFenced(6)),
			slices.Concat(deviceBegins(expr.MetaKeyOIFNAME, prefix), dropFenced(0)))
	}
	return rules
}

// announcement has the frames that a device in a namespace sends to announce itself.
type announcement struct {
	namespace string
	index     int // of the device
	frames    [][]byte
	repeats   int // still to do
}

// announce sends the pending announcements, and reports whether some must be repeated. They pass the
// fences, so a silenced device announces nothing.
func (d *dataplane) announce() (again bool) {
	byNamespace := map[string][]*announcement{}
	for device, a := range d.announcements { // order-free
		byNamespace[a.namespace] = append(byNamespace[a.namespace], a)
		if a.repeats--; a.repeats < 0 {
			delete(d.announcements, device)
		}
	}
	for name, some := range byNamespace { // order-free
		if err := nsthread.Inside(d.namespacePath(name), func() error { return sendFrames(some) }); err != nil {
			d.log.Warn("cannot announce external addresses, retrying with the next check", "namespace", name,
				"err", err)
		}
	}
	return len(d.announcements) > 0
}

// sendFrames uses one socket for all frames, because closing a packet socket takes milliseconds.
func sendFrames(all []*announcement) error {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	for _, a := range all {
		for _, frame := range a.frames {
			err = cmp.Or(err, unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: a.index}))
		}
	}
	return errors.Join(err, unix.Close(fd))
}
