package ec2

import (
	"cmp"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// refuse returns a 400 with one of EC2's codes.
func refuse(code, format string, args ...any) error {
	return aws.Errorf(http.StatusBadRequest, code, format, args...)
}

func invalid(format string, args ...any) error {
	return refuse("InvalidParameterValue", format, args...)
}

func missing(name string) error {
	return refuse("MissingParameter", "The request must contain the parameter %s", name)
}

func combination(format string, args ...any) error {
	return refuse("InvalidParameterCombination", format, args...)
}

func unsupported(format string, args ...any) error {
	return refuse("UnsupportedOperation", format, args...)
}

// codeOf returns the code of a refusal, or "".
func codeOf(err error) string {
	if e := new(httpapi.StatusError); errors.As(err, &e) {
		return e.Reason
	}
	return ""
}

// exactlyOne refuses a request that gives none or several of some parameters, whose names are "A or B".
func exactlyOne(names string, given ...bool) error {
	first := slices.Index(given, true)
	switch {
	case first < 0:
		return missing(names)
	case slices.Contains(given[first+1:], true):
		return combination("Give only one of these parameters: %s.", names)
	}
	return nil
}

// usualCodes are the codes for the errors of services, unless the action or the error has another.
var usualCodes = map[structs.Kind]string{
	structs.KindInvalid:      "InvalidParameterValue",
	structs.KindNotFound:     "InvalidParameterValue",
	structs.KindTooLarge:     "InvalidParameterValue",
	structs.KindConflict:     "IncorrectState",
	structs.KindQuota:        "ResourceLimitExceeded",
	structs.KindNoCapacity:   "InsufficientCapacity",
	structs.KindNotSupported: "UnsupportedOperation",
}

// translate gives the error of a service its code. The others get theirs from their status.
func (a *action) translate(err error) error {
	var e *structs.Error
	if !errors.As(err, &e) || e.Changed {
		return err
	}
	if text := dependencies[networks.Reason(e.Reason)]; text != "" {
		return refuse("DependencyViolation", "%s", text)
	}
	if code := cmp.Or(ec2s.CodeOf(err), networkCodes[networks.Reason(e.Reason)], a.codes[e.Kind],
		usualCodes[e.Kind]); code != "" {
		return refuse(code, "%s", e.Message)
	}
	return err
}

// signatureCodes has EC2's status and code for each error of package aws.
var signatureCodes = map[string]struct {
	status int
	code   string
}{
	aws.Malformed:  {http.StatusUnauthorized, "AuthFailure"},
	aws.UnknownKey: {http.StatusUnauthorized, "AuthFailure"},
	aws.Mismatch:   {http.StatusUnauthorized, "AuthFailure"},
	aws.Skewed:     {http.StatusBadRequest, "RequestExpired"},
	aws.Expired:    {http.StatusBadRequest, "RequestExpired"},
	aws.Throttled:  {http.StatusServiceUnavailable, "RequestLimitExceeded"},
}

// protocol is the error format of a service of AWS. It implements httpapi.Errors.
type protocol int

const (
	ec2Protocol protocol = iota
	queryProtocol
	jsonProtocol
	cborProtocol
)

func (protocol) Status(kind structs.Kind) int {
	if kind == structs.KindBusy || kind == structs.KindConflict { // a conflict is one that every retry has met
		return http.StatusServiceUnavailable
	}
	return 0
}

func (p protocol) Body(f *httpapi.Fault, h http.Header) any {
	type detail struct {
		Type          string `xml:",omitempty"`
		Code, Message string
	}
	d := detail{Code: f.Reason, Message: f.Message}
	switch known, ok := signatureCodes[f.Reason]; {
	case ok && p == ec2Protocol:
		f.Status, d.Code = known.status, known.code
	case codeOf(f.Cause) != "":
	case f.Kind == structs.KindBusy:
		d.Code = "RequestLimitExceeded"
	default:
		d.Code = cmp.Or(map[int]string{http.StatusUnauthorized: "AuthFailure",
			http.StatusForbidden:          "UnauthorizedOperation",
			http.StatusServiceUnavailable: "Unavailable"}[f.Status], "InternalError")
	}
	var envelope any = struct {
		XMLName   xml.Name `xml:"Response"`
		Error     detail   `xml:"Errors>Error"`
		RequestID string
	}{Error: d, RequestID: f.RequestID}
	switch p {
	case jsonProtocol:
		h.Set("Content-Type", ssmType)
		h.Set("X-Amzn-Errortype", d.Code)
		return map[string]string{"__type": d.Code, "message": d.Message}
	case cborProtocol:
		h.Set("Content-Type", "application/cbor")
		h.Set("Smithy-Protocol", "rpc-v2-cbor")
		return cborError(d.Code, d.Message)
	case queryProtocol:
		d.Type = "Sender"
		envelope = struct {
			XMLName   xml.Name `xml:"ErrorResponse"`
			Error     detail
			RequestID string `xml:"RequestId"`
		}{Error: d, RequestID: f.RequestID}
	}
	h.Set("Content-Type", xmlType)
	body, _ := xml.Marshal(envelope) // of strings
	return append([]byte(xml.Header), body...)
}

// cborError returns the only CBOR that Kilonova writes: a map of two texts.
func cborError(code, message string) []byte {
	const mapOfTwo, textWithLength32 = 0xa2, 0x7a
	body := []byte{mapOfTwo}
	for _, text := range []string{"__type", code, "message", message} {
		body = binary.BigEndian.AppendUint32(append(body, textWithLength32), uint32(len(text)))
		body = append(body, text...)
	}
	return body
}
