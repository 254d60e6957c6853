package service

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/insomniacslk/dhcp/rfc1035label"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// format is how the text of a DHCP option becomes bytes.
type format int

const (
	guessed   format = iota // by the text, for options that the tables do not have
	addresses               // separated by commas
	text
	domains // separated by commas
	number8
	number16
	number32
	seconds    // 3600, or 1h
	routes     // destination and next hop in turn, separated by commas
	timeServer // addresses of NTP servers in DHCPv6
)

// option is a DHCP option that users can name.
type option struct {
	code uint16
	format
}

// serverAddressOption is no option of DHCPv4 but a field of the header: the server that has the
// boot program.
const serverAddressOption = 255

// optionsIPv4 has the names that dnsmasq, and so Neutron, gives to options.
var optionsIPv4 = map[string]option{
	"netmask": {1, addresses}, "time-offset": {2, number32}, "router": {3, addresses},
	"dns-server": {6, addresses}, "log-server": {7, addresses}, "lpr-server": {9, addresses},
	"hostname": {12, text}, "boot-file-size": {13, number16}, "domain-name": {15, text},
	"swap-server": {16, addresses}, "root-path": {17, text}, "extension-path": {18, text},
	"ip-forward-enable": {19, number8}, "non-local-source-routing": {20, number8},
	"policy-filter": {21, addresses}, "max-datagram-reassembly": {22, number16},
	"default-ttl": {23, number8}, "mtu": {26, number16}, "all-subnets-local": {27, number8},
	"broadcast": {28, addresses}, "router-discovery": {31, number8},
	"router-solicitation": {32, addresses}, "static-route": {33, addresses},
	"trailer-encapsulation": {34, number8}, "arp-timeout": {35, number32},
	"ethernet-encap": {36, number8}, "tcp-ttl": {37, number8}, "tcp-keepalive": {38, number32},
	"nis-domain": {40, text}, "nis-server": {41, addresses}, "ntp-server": {42, addresses},
	"vendor-encap": {43, guessed}, "netbios-ns": {44, addresses}, "netbios-dd": {45, addresses},
	"netbios-nodetype": {46, number8}, "netbios-scope": {47, text},
	"x-windows-fs": {48, addresses}, "x-windows-dm": {49, addresses}, "lease-time": {51, seconds},
	"T1": {58, seconds}, "T2": {59, seconds}, "vendor-class": {60, text},
	"nis+-domain": {64, text}, "nis+-server": {65, addresses}, "tftp-server": {66, text},
	"bootfile-name": {67, text}, "mobile-ip-home": {68, addresses}, "smtp-server": {69, addresses},
	"pop3-server": {70, addresses}, "nntp-server": {71, addresses}, "irc-server": {74, addresses},
	"user-class": {77, text}, "posix-timezone": {100, text}, "tzdb-timezone": {101, text},
	"ipv6-only": {108, number32}, "captive-portal": {114, text}, "domain-search": {119, domains},
	"sip-server": {120, guessed}, "classless-static-route": {121, routes},
	"vendor-id-encap": {125, guessed}, "tftp-server-address": {150, addresses},
	"path-prefix": {210, text}, "ms-classless-static-route": {249, routes},
	"server-ip-address": {serverAddressOption, addresses},
}

// optionsIPv6 has the names for DHCPv6.
var optionsIPv6 = map[string]option{
	"sip-server-domain": {21, domains}, "sip-server": {22, addresses}, "dns-server": {23, addresses},
	"domain-search": {24, domains}, "nis-server": {27, addresses}, "nis+-server": {28, addresses},
	"nis-domain": {29, domains}, "nis+-domain": {30, domains}, "sntp-server": {31, addresses},
	"information-refresh-time": {32, seconds}, "posix-timezone": {41, text}, "tzdb-timezone": {42, text},
	"ntp-server": {56, timeServer}, "bootfile-url": {59, text}, "bootfile-param": {60, guessed},
}

// encodeOption returns the number and the bytes of an option that a user chose for a port. The
// bytes are empty if the value is: the instance shall not receive the option.
func encodeOption(o networks.DHCPOption) (uint16, []byte, error) {
	names, last := optionsIPv4, uint64(254)
	if o.IPVersion == 6 {
		names, last = optionsIPv6, math.MaxUint16
	}
	name := strings.TrimPrefix(o.Name, "option:")
	known, found := names[name]
	if number, err := strconv.ParseUint(name, 10, 16); err == nil && 0 < number && number <= last {
		known, found = option{code: uint16(number)}, true
		for _, other := range names {
			if other.code == known.code {
				known = other
			}
		}
	}
	if !found {
		return 0, nil, fmt.Errorf("unknown DHCPv%d option %q (want a name such as \"dns-server\" or a number up to %d)",
			max(o.IPVersion, 4), o.Name, last)
	}
	if o.Value == "" {
		return known.code, nil, nil
	}
	value, err := encodeValue(known.format, o.Value, o.IPVersion == 6)
	if err != nil {
		return 0, nil, fmt.Errorf("invalid value %q of DHCP option %s: %w", o.Value, o.Name, err)
	}
	return known.code, value, nil
}

func encodeValue(f format, value string, ipv6 bool) ([]byte, error) {
	switch f {
	case text:
		return []byte(value), nil
	case domains:
		return (&rfc1035label.Labels{Labels: strings.Split(value, ",")}).ToBytes(), nil
	case number8:
		return encodeNumber(value, 8)
	case number16:
		return encodeNumber(value, 16)
	case number32:
		return encodeNumber(value, 32)
	case seconds:
		if d, err := time.ParseDuration(value); err == nil {
			value = strconv.Itoa(int(d / time.Second))
		}
		return encodeNumber(value, 32)
	case routes:
		return encodeRoutes(value)
	case addresses:
		return encodeAddresses(value, ipv6)
	case timeServer:
		var all []byte
		for _, one := range strings.Split(value, ",") {
			address, err := encodeAddresses(one, true)
			if err != nil {
				return nil, err
			}
			all = append(append(all, 0, 1, 0, 16), address...) // suboption 1 has an address
		}
		return all, nil
	}
	return guessValue(value, ipv6), nil
}

func encodeNumber(value string, bits int) ([]byte, error) {
	n, err := strconv.ParseInt(value, 0, 64)
	if err != nil || n >= 1<<bits || n < -1<<(bits-1) {
		return nil, fmt.Errorf("want a number of %d bits", bits)
	}
	all := binary.BigEndian.AppendUint64(nil, uint64(n))
	return all[8-bits/8:], nil
}

func encodeAddresses(value string, ipv6 bool) ([]byte, error) {
	var all []byte
	for _, one := range strings.Split(value, ",") {
		a, err := netip.ParseAddr(strings.Trim(strings.TrimSpace(one), "[]"))
		if err != nil || a.Is6() != ipv6 || a.Zone() != "" {
			return nil, fmt.Errorf("want addresses of the option's IP version, separated by commas")
		}
		all = append(all, a.AsSlice()...)
	}
	return all, nil
}

func encodeRoutes(value string) ([]byte, error) {
	parts := strings.Split(value, ",")
	var all []byte
	for i := 0; i < len(parts); i += 2 {
		destination, err := netip.ParsePrefix(strings.TrimSpace(parts[i]))
		if err != nil || i+1 == len(parts) || !destination.Addr().Is4() {
			return nil, fmt.Errorf("want destinations with next hops, for example \"10.1.0.0/16,10.0.0.1\"")
		}
		via, err := encodeAddresses(parts[i+1], false)
		if err != nil {
			return nil, err
		}
		all = append(all, uint8(destination.Bits()))
		all = append(all, destination.Masked().Addr().AsSlice()[:(destination.Bits()+7)/8]...)
		all = append(all, via...)
	}
	return all, nil
}

// guessValue encodes a value as dnsmasq does for options that it does not know: addresses, bytes
// such as 01:0a:ff, a number in as few bytes as possible, or text.
func guessValue(value string, ipv6 bool) []byte {
	if b, err := encodeAddresses(value, ipv6); err == nil {
		return b
	}
	if b, err := hex.DecodeString(strings.ReplaceAll(value, ":", "")); err == nil && len(value) == 3*len(b)-1 &&
		len(b) > 1 {
		return b
	}
	for _, bits := range []int{8, 16, 32} {
		if b, err := encodeNumber(value, bits); err == nil {
			return b
		}
	}
	return []byte(value)
}
