package api

import (
	"cmp"
	"encoding/xml"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func invalid(code, format string, args ...any) error {
	return aws.Errorf(http.StatusBadRequest, code, format, args...)
}

func badArgument(format string, args ...any) error {
	return invalid("InvalidArgument", format, args...)
}

func malformedXML(format string, args ...any) error { return invalid("MalformedXML", format, args...) }

func denied(format string, args ...any) error {
	return aws.Errorf(http.StatusForbidden, "AccessDenied", format, args...)
}

func notImplemented(format string, args ...any) error {
	return aws.Errorf(http.StatusNotImplemented, "NotImplemented", format, args...)
}

// unconfigured returns the answer for a setting that a bucket does not have.
func unconfigured(code string) error {
	return aws.Errorf(http.StatusNotFound, code, "The bucket has no such configuration.")
}

// statuses has the codes of the service whose status does not follow from their kind.
var statuses = map[string]int{"PreconditionFailed": http.StatusPreconditionFailed, "DataLost": http.StatusGone,
	"InsufficientStorage": http.StatusInsufficientStorage, "MethodNotAllowed": http.StatusMethodNotAllowed}

// usualCodes are the codes of errors that have none.
var usualCodes = map[int]string{http.StatusBadRequest: "InvalidRequest", http.StatusForbidden: "AccessDenied",
	http.StatusConflict: "OperationAborted", http.StatusRequestEntityTooLarge: "EntityTooLarge",
	http.StatusNotImplemented: "NotImplemented", http.StatusServiceUnavailable: "ServiceUnavailable"}

// faults is S3's error format.
type faults struct{}

func (faults) Status(kind structs.Kind) int {
	return map[structs.Kind]int{structs.KindBusy: http.StatusServiceUnavailable,
		structs.KindUnauthorized: http.StatusForbidden}[kind]
}

func (faults) Body(f *httpapi.Fault, h http.Header) any {
	if f.Status = cmp.Or(statuses[f.Reason], f.Status); f.Kind == structs.KindBusy {
		f.Reason = aws.Throttled
	}
	protect(h)
	h.Set("Content-Type", xmlType)
	body, _ := xml.Marshal(struct { // of strings
		XMLName       xml.Name `xml:"Error"`
		Code, Message string
		RequestID     string `xml:"RequestId"`
	}{Code: cmp.Or(f.Reason, usualCodes[f.Status], "InternalError"), Message: f.Message, RequestID: f.RequestID})
	return append([]byte(xml.Header), body...)
}
