//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestAWSGuests runs real guests in a public and a private subnet, on two hosts.
func TestAWSGuests(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 2, func(f *site) { f.servers[0].configure("server {\n ec2 { enabled = true }\n}") })
	s := f.stock(f.servers[0])
	s.quick = true
	key, outside := f.prepareGuests(s), f.wire.outside()
	w := newAWSTools(t, s)
	vpc := w.aws("ec2 create-vpc --cidr-block 10.7.0.0/16 --query Vpc.VpcId")
	const subnet = "ec2 create-subnet --vpc-id %s --cidr-block 10.7.%d.0/24 --query Subnet.SubnetId"
	public, private := w.aws(subnet, vpc, 1), w.aws(subnet, vpc, 2)
	gateway := w.aws("ec2 create-internet-gateway --query InternetGateway.InternetGatewayId")
	w.aws("ec2 attach-internet-gateway --internet-gateway-id %s --vpc-id %s", gateway, vpc)
	route := func(subnet, target string) {
		table := w.aws("ec2 create-route-table --vpc-id %s --query RouteTable.RouteTableId", vpc)
		w.aws("ec2 create-route --route-table-id %s --destination-cidr-block 0.0.0.0/0 %s", table, target)
		w.aws("ec2 associate-route-table --route-table-id %s --subnet-id %s", table, subnet)
	}
	route(public, "--gateway-id "+gateway)
	group := w.aws("ec2 create-security-group --vpc-id %s --group-name ssh --description ssh --query GroupId", vpc)
	w.aws("ec2 authorize-security-group-ingress --group-id %s --protocol tcp --port 22 --cidr 0.0.0.0/0", group)
	image := w.aws("ec2 describe-images --filters Name=name,Values=guest --query Images[0].ImageId")
	const run = "ec2 run-instances --image-id %s --instance-type small --key-name k --security-group-ids %s " +
		"--subnet-id %s --tag-specifications ResourceType=instance,Tags=[{Key=Name,Value=%s}] %s " +
		"--query Instances[0].InstanceId"
	web := w.aws(run, image, group, public, "web",
		"--metadata-options HttpTokens=required,HttpPutResponseHopLimit=1,InstanceMetadataTags=enabled")
	w.aws(run, image, group, private, "db", "--private-ip-address 10.7.2.20")
	waitBooted(s, "web", "source=config-drive")
	waitBooted(s, "db", "source=openstack")
	allocate := func() []string { return strings.Fields(w.aws("ec2 allocate-address --query [AllocationId,PublicIp]")) }
	elastic := allocate()
	w.aws("ec2 associate-address --instance-id %s --allocation-id %s", web, elastic[0])

	in := &shell{t: t, address: elastic[1], key: key}
	in.run("ping -c 1 -W 2 " + outside)
	const service = "169.254.169.254" // in the guest's network, where its host answers
	in.refuse("wget -qO- http://" + service + "/latest/meta-data/instance-id")
	in.refuse("wget -qO- http://" + service + "/openstack/latest/meta_data.json")
	answer := strings.Fields(in.run(`(printf 'PUT /latest/api/token HTTP/1.0\r\n` +
		`X-aws-ec2-metadata-token-ttl-seconds: 600\r\n\r\n'; sleep 1) | nc ` + service + " 80"))
	read := func(path string) string {
		return in.run(fmt.Sprintf("wget -qO- --header 'X-aws-ec2-metadata-token: %s' http://%s/latest/%s",
			answer[len(answer)-1], service, path))
	}
	for _, a := range f.clients {
		a.restart()
	}
	document := read("dynamic/instance-identity/document")
	for _, want := range []string{web, image, "us-east-1", w.aws("sts get-caller-identity --query Account")} {
		require.Contains(t, document, `"`+want+`"`)
	}
	require.Equal(t, "web", read("meta-data/tags/instance/Name"))
	require.Equal(t, vpc, read("meta-data/network/interfaces/macs/"+read("meta-data/mac")+"/vpc-id"))

	db := &shell{t: t, address: "10.7.2.20", key: key, through: elastic[1]}
	require.Contains(t, db.run("hostname"), "db")
	db.refuse("ping -c 3 -W 1 " + outside)
	route(private, "--nat-gateway-id "+w.aws("ec2 create-nat-gateway --subnet-id %s --allocation-id %s "+
		"--query NatGateway.NatGatewayId", public, allocate()[0]))
	db.run("ping -c 1 -W 2 " + outside)

	// While the network ACL lacks an entry, nothing reaches the guests, and they reach neither each other nor outside.
	entry := "--rule-number 100 --ingress --network-acl-id acl" + strings.TrimPrefix(vpc, "vpc")
	w.aws("ec2 authorize-security-group-ingress --group-id %s --protocol icmp --port -1 --cidr 0.0.0.0/0", group)
	in.run("ping -c 1 -W 2 10.7.2.20")
	in.run(`(trap '' HUP; while ping -c 3 -W 2 10.7.2.20 || ping -c 3 -W 2 ` + outside + `; do :; done; ` +
		`echo cut-off >/dev/console) </dev/null >/dev/null 2>&1 &`)
	w.aws("ec2 delete-network-acl-entry %s", entry)
	waitConsole(s, "web", time.Minute, "web is cut off", func(c string) bool { return strings.Contains(c, "cut-off") })
	_, err := in.try("true")
	require.Error(t, err)
	w.aws("ec2 create-network-acl-entry %s --protocol -1 --rule-action allow --cidr-block 0.0.0.0/0", entry)
	db.run("ping -c 1 -W 2 " + outside)

	w.aws("ec2 terminate-instances --instance-ids %s",
		w.aws("ec2 describe-instances --query Reservations[].Instances[].InstanceId"))
	w.await("", "ec2 describe-volumes --query Volumes[].VolumeId")
}
