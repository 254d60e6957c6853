package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

func portBytes(port uint16) []byte { return binary.BigEndian.AppendUint16(nil, port) }

// addForwards adds what the port forwardings of a router need to its table, and returns their translations.
func (t *transaction) addForwards(table *nftables.Table, all []forward) (rules [][]expr.Any, err error) {
	for i := range all {
		f := &all[i]
		m := match{protocol: f.protocol(), ports: &portRange{f.External.First, f.External.Last}}
		rule := slices.Concat(equal(expr.PayloadBaseNetworkHeader, 16, f.address.AsSlice()), m.transportExpressions(),
			[]expr.Any{&expr.Immediate{Register: 1, Data: native(uint32(f.table))},
				&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}})
		translation := &expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2}
		switch {
		case f.Shifts(): // nftables cannot add to a port
			ports := &nftables.Set{Table: table, Name: fmt.Sprint("ports", i), IsMap: true,
				KeyType: nftables.TypeInetService, DataType: nftables.TypeInetService}
			t.addSet(ports)
			err = errors.Join(err, t.changeElements(ports, nil, f.shiftedPorts()))
			rule = append(rule, load(expr.PayloadBaseTransportHeader, 2, 2),
				&expr.Lookup{SourceRegister: 1, DestRegister: 2, IsDestRegSet: true, SetName: ports.Name})
		case f.Internal == f.External:
			translation.RegProtoMin = 0
		default:
			rule = append(rule, &expr.Immediate{Register: 2, Data: portBytes(f.Internal.First)})
		}
		rules = append(rules, append(rule, &expr.Immediate{Register: 1, Data: f.FixedIP.AsSlice()}, translation))
	}
	if len(all) > 0 {
		t.hook(table, "replies", nftables.ChainHookPrerouting, -140, append(isTranslatedReply(),
			&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
			&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}))
	}
	return rules, err
}

func (f *forward) shiftedPorts() (all []nftables.SetElement) {
	for i := range f.External.Len() {
		port := f.External.First + uint16(i)
		all = append(all, nftables.SetElement{Key: portBytes(port), Val: portBytes(f.Target(port))})
	}
	return all
}

// isTranslatedReply matches the replies of connections whose destination the router has replaced.
func isTranslatedReply() []expr.Any {
	return append(connectionHas(expr.CtKeySTATUS, statusDestinationNAT),
		&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{1}})
}
