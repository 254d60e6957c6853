package network

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
)

// connect returns a connection for one transaction in a network namespace. It must have no deadline:
// after one, the library repeats its failed read forever. A deadline would not end a transaction either,
// because the kernel runs it within the system call that sends it. Agent.Checks reports one that hangs.
func connect(ns netns.NsHandle) (*nftables.Conn, error) {
	return nftables.New(nftables.WithNetNSFd(int(ns)), nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetWriteBuffer(64<<20), c.SetReadBuffer(64<<20))
	}))
}

// generation returns the number of changes of nftables in a network namespace; 0 if it is unknown.
func generation(ns netns.NsHandle) uint32 {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: int(ns)})
	if err != nil {
		return 0
	}
	defer func() { _ = c.Close() }()
	answers, err := c.Execute(netlink.Message{Data: make([]byte, 4), Header: netlink.Header{Flags: netlink.Request,
		Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETGEN}})
	if err != nil || len(answers) == 0 || len(answers[0].Data) < 4 {
		return 0
	}
	attributes, err := netlink.NewAttributeDecoder(answers[0].Data[4:])
	if err != nil {
		return 0
	}
	attributes.ByteOrder = binary.BigEndian
	for attributes.Next() {
		if attributes.Type() == unix.NFTA_GEN_ID {
			return attributes.Uint32()
		}
	}
	return 0
}

// deleteTables deletes the tables with a name, of all families.
func deleteTables(ns netns.NsHandle, name string) error {
	c, err := connect(ns)
	if err != nil {
		return err
	}
	tables, err := c.ListTables()
	if err != nil {
		return err
	}
	for _, t := range tables {
		if t.Name == name {
			c.DelTable(t)
		}
	}
	return c.Flush()
}

// syncTables makes the agent's tables in a namespace those that build adds to a transaction. It
// returns the generation of nftables in which they are right.
//
// It replaces the tables only if they differ, because a packet that is between two chains at that
// moment can be lost.
func syncTables(ns netns.NsHandle, build func(*nftables.Conn) error) (uint32, error) {
	before := generation(ns)
	if have, err := readTables(ns, tableName); err == nil && len(have) > 0 {
		if want, err := tryTables(build); err == nil && slices.Equal(have, want) {
			return before, nil
		}
	}
	return before + 1, transact(ns, build)
}

func transact(ns netns.NsHandle, build func(*nftables.Conn) error) error {
	c, err := connect(ns)
	if err != nil {
		return err
	}
	if err := build(c); err != nil {
		return err
	}
	return c.Flush()
}

// tryTables builds tables in an empty namespace and reads them back. The kernel returns rules in
// another form than it receives them, so only this result can be compared with that of readTables.
func tryTables(build func(*nftables.Conn) error) ([]string, error) {
	var scratch netns.NsHandle
	err := nsthread.Run(func() (err error) {
		scratch, err = netns.New()
		return err
	})
	if err != nil {
		return nil, err
	}
	defer func() { _ = scratch.Close() }()
	if err := transact(scratch, build); err != nil {
		return nil, err
	}
	return readTables(scratch, tableName)
}

// readTables describes the tables with a name, of all families, in sorted lines.
func readTables(ns netns.NsHandle, name string) ([]string, error) {
	c, err := nftables.New(nftables.WithNetNSFd(int(ns)), nftables.AsLasting())
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.CloseLasting() }()
	tables, err := c.ListTables()
	var lines []string
	for _, table := range tables {
		if table.Name == name {
			chains, chainErr := describeChains(c, table)
			sets, setErr := describeSets(c, table)
			lines, err = slices.Concat(lines, chains, sets), errors.Join(err, chainErr, setErr)
		}
	}
	slices.Sort(lines)
	return lines, err
}

func describeChains(c *nftables.Conn, table *nftables.Table) (lines []string, err error) {
	chains, err := c.ListChainsOfTableFamily(table.Family)
	for _, chain := range chains {
		if chain.Table.Name != table.Name {
			continue
		}
		rules, err := c.GetRules(table, chain)
		if err != nil {
			return nil, err
		}
		content := []any{table.Flags, chain.Hooknum, chain.Priority, chain.Policy}
		for _, r := range rules {
			content = append(content, r.Exprs)
		}
		text, err := json.Marshal(content)
		if err != nil {
			return nil, err
		}
		lines = append(lines, fmt.Sprintf("chain %s in family %d: %s", chain.Name, table.Family, text))
	}
	return lines, err
}

func describeSets(c *nftables.Conn, table *nftables.Table) (lines []string, err error) {
	sets, err := c.GetSets(table)
	for _, set := range sets {
		elements, err := c.GetSetElements(set)
		if err != nil {
			return nil, err
		}
		lines = append(lines, "set "+set.Name)
		for _, e := range elements {
			lines = append(lines, fmt.Sprintf("set %s: %x %x %t", set.Name, e.Key, e.Val, e.IntervalEnd))
		}
	}
	return lines, err
}
