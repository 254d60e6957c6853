package names

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// soaMark is the mark of the entry that has a zone's SOA. It differs from that of names, so that list leaves the
// entry out.
func (d *directory) soaMark() string { return d.mark + " soa" }

// finish keeps the zone's SOA and NS records. Their entry has a digest of the zone, so that any leader raises the
// serial exactly if the zone has changed.
func (d *directory) finish(zone string, have records) error {
	if len(d.NameServers) == 0 {
		return nil
	}
	zone = strings.TrimSuffix(zone, ".")
	found, err := d.search("(&(associatedDomain=%s)(sOARecord=*))", zone)
	if err != nil {
		return err
	}
	foreign := func(e *ldap.Entry) bool {
		return !slices.Contains(e.GetEqualFoldAttributeValues("description"), d.soaMark())
	}
	if i := slices.IndexFunc(found, foreign); i >= 0 {
		return fmt.Errorf("%s has an SOA record that this cluster did not make (want it deleted, or no name_servers)",
			found[i].DN)
	}
	digest := fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, have, d.NameServers, d.Hostmaster, d.TTL)))
	serial := uint32(time.Now().Unix()) // it also rises after the entry was lost
	if len(found) > 0 {
		if slices.Contains(found[0].GetEqualFoldAttributeValues("description"), digest) {
			return nil
		}
		serial = max(serial, serialOf(found[0])+1)
	}
	soa := fmt.Sprintln(d.NameServers[0], cmp.Or(d.Hostmaster, "hostmaster."+zone+"."), serial, soaRefresh, soaRetry,
		soaExpire, d.TTL)
	values := map[string][]string{"description": {d.soaMark(), digest}, "sOARecord": {strings.TrimSpace(soa)},
		"nSRecord": d.NameServers}
	if len(found) == 0 {
		return d.create("_soa."+zone, zone, values)
	}
	change := ldap.NewModifyRequest(found[0].DN, nil)
	for attribute, list := range values {
		change.Replace(attribute, list)
	}
	return refusal(d.conn.Modify(change))
}

// serialOf returns the serial in an entry's SOA record, or 0 if that is malformed.
func serialOf(e *ldap.Entry) (serial uint32) {
	var primary, mailbox string
	_, _ = fmt.Sscan(e.GetEqualFoldAttributeValue("sOARecord"), &primary, &mailbox, &serial)
	return serial
}
