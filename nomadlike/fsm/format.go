package fsm

import (
	"reflect"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Format is a version of the log: a set of command types, of their fields, and of the rules by which
// they are applied. A cluster uses a format only after every server can apply it.
type Format uint32

const (
	// FormatFirst is the format of a state without settings.
	FormatFirst Format = 1
	// FormatTrust adds fencing, join tokens, encrypted secrets, state checks and restores.
	FormatTrust Format = 2
	// FormatGuests adds the presence of guests, by which none is destroyed without a successor.
	FormatGuests Format = 3
	// FormatPlacement adds the writes of Placement, metadata definitions and configurations of domains.
	FormatPlacement Format = 4
	// FormatVolumes adds volumes.
	FormatVolumes Format = 5
	// FormatStores adds shared volume stores, and the volumes of an external Cinder.
	FormatStores Format = 6
	// FormatDumps lets servers write the snapshots of a large state with state.Dump.
	FormatDumps Format = 7
	// FormatChecks adds the failed checks of hosts.
	FormatChecks Format = 8
	// FormatJobs adds jobs.
	FormatJobs Format = 9
	// FormatCertificates adds the certificates of projects, and rules for instances that move or have failed.
	FormatCertificates Format = 10
	// FormatGroups adds groups of volumes, incremental backups, moves between stores, and keys of local disks.
	FormatGroups Format = 11
	// FormatAWS adds batches of commands, the records of EC2, and the buckets and objects of S3.
	FormatAWS Format = 12
	// FormatNetworks adds subnet pools, shares, trunks, port forwarding, QoS, DNS names and the CAs of projects.
	FormatNetworks Format = 13
	// FormatRegions adds federations of regions.
	FormatRegions Format = 14
	// FormatRemaining adds the attestation of hosts, builds of guest agents, and further changes of instances.
	FormatRemaining Format = 15
	// FormatOwners adds the purge of projects, and rules that keep guests and data until a successor is possible.
	FormatOwners Format = 16
	// FormatLocality lets the data of volumes follow their guests, and adds the extra spec for lending.
	FormatLocality Format = 17
	// FormatVersions adds versions and encryption of objects, entries of network ACLs, and more of Neutron's checks.
	FormatVersions Format = 18
	// FormatKeeping adds kept disks, and rules by which the cluster deletes no data that a user did not delete.
	FormatKeeping Format = 19
	// FormatCurrent is the newest format that this program can apply.
	FormatCurrent = FormatKeeping
	// FormatPrevious is the format of PreviousRelease. Servers refuse older agents, and raise the format of
	// older data before they serve. So only the state machine, which replays old logs, meets older formats.
	FormatPrevious = FormatVersions
)

// PreviousRelease is the oldest release whose agents work together with this program.
const PreviousRelease = "0.2.0"

// TooOld returns the refusal of a server or host from before PreviousRelease.
func TooOld(role, name string) error {
	return structs.Errorf(structs.KindNotSupported, "%s %s runs a release that is too old: install %s there first",
		role, name, PreviousRelease)
}

// typeFormats has the formats that introduced the types which FormatPrevious lacks.
var typeFormats = map[Type]Format{}

// Since records the format that introduced a command after FormatPrevious. It must be called with Register.
func (c Command[Req, Resp]) Since(f Format) Command[Req, Resp] {
	typeFormats[c.Type] = f
	return c
}

// TypeFormat returns the format that introduced a command, or FormatFirst for one without Since.
func TypeFormat(t Type) Format { return max(typeFormats[t], FormatFirst) }

// FieldFormat returns the format that introduced a field, from its tag `since:"19"`. With
// `since:"19,drop"` the command is also useful without the field. Fields that FormatPrevious has need
// no tag.
func FieldFormat(field reflect.StructField) (f Format, drop bool) {
	number, drop := strings.CutSuffix(field.Tag.Get("since"), ",drop")
	n, _ := strconv.ParseUint(number, 10, 32)
	return max(Format(n), FormatFirst), drop
}

// Fit returns the body of a command for a cluster that uses format f. It clears the newer fields
// that may be dropped. It returns KindNotSupported if the command is newer, or sets another newer
// field: older servers would stop at the command, or ignore the field.
func Fit(f Format, t Type, body []byte) ([]byte, error) {
	if f >= FormatCurrent || !Known(t) {
		return body, nil
	}
	if TypeFormat(t) > f {
		return nil, needsUpgrade(CommandName(t), f)
	}
	req := NewRequest(t)
	if err := structs.Decode(body, req); err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "cannot decode %s: %w", CommandName(t), err)
	}
	if batch, ok := req.(*BatchRequest); ok {
		for i, it := range batch.Items {
			var err error
			if batch.Items[i].Body, err = Fit(f, it.Type, it.Body); err != nil {
				return nil, err
			}
		}
	}
	if name := fitValue(f, reflect.ValueOf(req)); name != "" {
		return nil, needsUpgrade(name+" in "+CommandName(t), f)
	}
	return structs.Encode(req)
}

// FitEntity is Fit for an entity that a command carries in encoded form.
func FitEntity(f Format, entity any) error {
	if f >= FormatCurrent {
		return nil
	}
	if name := fitValue(f, reflect.ValueOf(entity)); name != "" {
		return needsUpgrade(name, f)
	}
	return nil
}

func needsUpgrade(what string, f Format) error {
	return structs.Errorf(structs.KindNotSupported,
		"%s is not available while the cluster uses log format %d, nothing was changed: upgrade every server", what, f)
}

// fitValue clears the fields of v that format f lacks, and returns the name of one that must stay.
func fitValue(f Format, v reflect.Value) (name string) {
	switch v.Kind() {
	case reflect.Pointer:
		return fitValue(f, v.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && name == ""; i++ {
			name = fitValue(f, v.Index(i))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next() && name == ""; {
			elem := reflect.New(v.Type().Elem()).Elem()
			elem.Set(it.Value())
			name = fitValue(f, elem)
			v.SetMapIndex(it.Key(), elem)
		}
	case reflect.Struct:
		for i := 0; i < v.NumField() && name == ""; i++ {
			name = fitField(f, v.Type().Field(i), v.Field(i))
		}
	}
	return name
}

func fitField(f Format, field reflect.StructField, v reflect.Value) (name string) {
	switch since, drop := FieldFormat(field); {
	case !field.IsExported() && !field.Anonymous:
	case since <= f:
		return fitValue(f, v)
	case drop:
		v.SetZero()
	case !v.IsZero():
		return field.Name
	}
	return ""
}
