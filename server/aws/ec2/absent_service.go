package ec2

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// absentServices refuse the requests that are signed for other services of AWS. A client shows the reason only if
// the error is in its service's protocol.
func absentServices() (all []*httpapi.Service) {
	for _, p := range []protocol{queryProtocol, jsonProtocol, cborProtocol} {
		all = append(all, &httpapi.Service{Name: "aws", Signed: absentAPI{p}, Errors: p})
	}
	return all
}

// absentAPI implements httpapi.Signed for the absent services with one protocol.
type absentAPI struct{ protocol protocol }

func (a absentAPI) Claims(r *http.Request) bool {
	switch aws.ServiceOf(r) {
	case "", "ec2", "iam", "s3", "ssm", "sts":
		return false
	}
	// A request with a token is for an OpenStack API, and its signature for a proxy.
	return r.Header.Get("X-Auth-Token") == "" && protocolOf(r) == a.protocol
}

func (absentAPI) Open(r *http.Request) (httpapi.Opened, error) {
	return httpapi.Opened{}, unsupported("Kilonova lacks the service %q of AWS. It has EC2 and S3.", aws.ServiceOf(r))
}

func protocolOf(r *http.Request) protocol {
	service := aws.ServiceOf(r)
	switch {
	case r.Header.Get("Smithy-Protocol") == "rpc-v2-cbor":
		return cborProtocol
	case hasForm(r) || r.URL.Query().Has("Action"):
		return queryProtocol
	case service == "route53" || service == "cloudfront": // REST with XML has the same errors
		return queryProtocol
	}
	return jsonProtocol
}
