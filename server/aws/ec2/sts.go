package ec2

import (
	"encoding/xml"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// stsService answers GetCallerIdentity, and refuses all of IAM. Clients of S3 call it too, so it is always on.
func stsService(o *Options) *httpapi.Service {
	const name = "GetCallerIdentity"
	claims := func(r *http.Request) bool {
		service := aws.ServiceOf(r)
		return service == "sts" || service == "iam"
	}
	on := *o
	on.Enabled = o.Verifier != nil
	return &httpapi.Service{Name: "sts", Signed: queryAPI{&on, claims, map[string]*action{name: {}}},
		Errors: queryProtocol,
		Routes: []httpapi.Route{{Method: http.MethodGet, Action: name, Handler: callerIdentity,
			Rule: policy.Fixed("sts:get_caller_identity", policy.Anybody)}}}
}

func callerIdentity(r *httpapi.Request) (any, error) {
	account := ec2s.AccountID(r.Caller.ProjectID)
	body, err := xml.Marshal(struct {
		XMLName   xml.Name `xml:"https://sts.amazonaws.com/doc/2011-06-15/ GetCallerIdentityResponse"`
		ARN       string   `xml:"GetCallerIdentityResult>Arn"`
		UserID    string   `xml:"GetCallerIdentityResult>UserId"`
		Account   string   `xml:"GetCallerIdentityResult>Account"`
		RequestID string   `xml:"ResponseMetadata>RequestId"`
	}{ARN: "arn:aws:iam::" + account + ":user/" + r.Token.UserName, UserID: string(r.Caller.UserID), Account: account,
		RequestID: r.RequestID})
	return httpapi.Document{Type: xmlType, Body: body}, err
}
