// Package testvcenter is govmomi's simulator of vCenter, for tests. It adds what that lacks: the content
// of disks, WebMKS tickets with their consoles, and guests that do not shut down or move.
package testvcenter

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"github.com/vmware/govmomi"
	"github.com/vmware/govmomi/find"
	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
	"github.com/vmware/govmomi/vmdk"
)

const (
	// Password is that of the user in Settings.
	Password = "vc-s3cret"
	// Switch is a distributed switch, and PortGroup is on it without a VLAN.
	Switch, PortGroup = "DVS0", "DC0_DVPG0"
	// VLAN is that of another port group on Switch.
	VLAN = 7
	// StubbornOS is the vmware_ostype of guests that ignore a request to shut down, and whose moves
	// never end.
	StubbornOS = "dosGuest"
	// ToollessOS is that of guests without VMware Tools.
	ToollessOS = "win31Guest"
)

// VCenter has the clusters DC0_C0 and DC0_C1, with two ESXi hosts each.
type VCenter struct {
	// Admin is an administrator's session.
	Admin *govmomi.Client
	// Folder is the one for guests.
	Folder *object.Folder

	// RefuseTransfers makes the uploads and downloads of disks fail.
	RefuseTransfers atomic.Bool

	t       testing.TB
	server  *simulator.Server
	caFile  string
	disks   sync.Map // name of a disk's file to the bytes that were uploaded
	tickets sync.Map // unused ticket to the name of its VM

	destroying sync.Mutex
}

// creating serializes the creation of models, which share variables.
var creating sync.Mutex

// Start starts a vCenter that ends with the test.
func Start(t testing.TB) *VCenter {
	creating.Lock()
	defer creating.Unlock()
	model := simulator.VPX()
	model.Cluster, model.ClusterHost, model.Datastore, model.Host, model.Machine = 2, 2, 2, 0, 0
	t.Cleanup(model.Remove)
	require.NoError(t, model.Create())
	v, service := &VCenter{t: t}, model.Service
	model.Map().Handler = v.extend
	service.TLS, service.Listen = &tls.Config{}, &url.URL{User: url.UserPassword("operator", Password)}
	service.ServeMux = http.NewServeMux()
	service.ServeMux.HandleFunc("POST /nfc/{lease}/{file}", v.upload)
	service.ServeMux.HandleFunc("GET /nfc/{lease}/{file}", v.download)
	service.ServeMux.HandleFunc("GET /ticket/{ticket}", v.console)
	v.server = service.NewServer()
	t.Cleanup(v.server.Close)
	var err error
	v.caFile, err = v.server.CertificateFile()
	require.NoError(t, err)
	v.Admin, err = govmomi.NewClient(t.Context(), v.server.URL, true)
	require.NoError(t, err)

	finder := find.NewFinder(v.Admin.Client)
	root, err := finder.Folder(t.Context(), "/DC0/vm")
	require.NoError(t, err)
	v.Folder, err = root.CreateFolder(t.Context(), "kilonova")
	require.NoError(t, err)
	dvs, err := finder.Network(t.Context(), "/DC0/network/"+Switch)
	require.NoError(t, err)
	v.Await(dvs.(*object.DistributedVirtualSwitch).AddPortgroup(t.Context(), []types.DVPortgroupConfigSpec{{
		Name: "tagged", DefaultPortConfig: &types.VMwareDVSPortSetting{
			Vlan: &types.VmwareDistributedVirtualSwitchVlanIdSpec{VlanId: VLAN}}}}))
	return v
}

// Settings returns the driver's config block, with the hosts c0 and c1.
func (v *VCenter) Settings() map[string]any {
	return map[string]any{"url": "https://" + v.server.URL.Host, "username": "operator", "password": Password,
		"ca_file": v.caFile, "datacenter": "DC0", "folder": "kilonova", "poll_interval": "200ms",
		"clusters": map[string]any{
			"c0": map[string]any{"cluster": "DC0_C0", "datastore": "LocalDS_0"},
			"c1": map[string]any{"cluster": "DC0_C1", "datastore": "LocalDS_1"}}}
}

// Await requires the success of a task.
func (v *VCenter) Await(task *object.Task, err error) {
	v.t.Helper()
	require.NoError(v.t, err)
	require.NoError(v.t, task.Wait(v.t.Context()))
}

// VMs returns those in Folder.
func (v *VCenter) VMs() (vms []mo.VirtualMachine) {
	v.t.Helper()
	children, err := v.Folder.Children(v.t.Context())
	require.NoError(v.t, err)
	for _, child := range children {
		var vm mo.VirtualMachine
		require.NoError(v.t, v.Admin.RetrieveOne(v.t.Context(), child.Reference(), nil, &vm))
		vms = append(vms, vm)
	}
	return vms
}

// Content returns the VMDK file that was uploaded for a disk.
func (v *VCenter) Content(disk types.BaseVirtualDevice) []byte {
	name := disk.GetVirtualDevice().Backing.(*types.VirtualDiskFlatVer2BackingInfo).FileName
	stored, _ := v.disks.Load(path.Base(name))
	content, _ := stored.([]byte)
	return content
}

func (v *VCenter) upload(w http.ResponseWriter, r *http.Request) {
	content, err := io.ReadAll(r.Body)
	if err == nil {
		_, err = vmdk.Seek(bytes.NewReader(content))
	}
	if err != nil || v.RefuseTransfers.Load() {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	v.disks.Store(r.PathValue("file"), content)
}

func (v *VCenter) download(w http.ResponseWriter, r *http.Request) {
	if content, ok := v.disks.Load(r.PathValue("file")); ok && !v.RefuseTransfers.Load() {
		_, _ = w.Write(content.([]byte))
	} else {
		http.NotFound(w, r)
	}
}

// console serves a ticket once. After the handshake of RFB it sends a ServerInit with the name of the VM,
// and then echoes.
func (v *VCenter) console(w http.ResponseWriter, r *http.Request) {
	name, ok := v.tickets.LoadAndDelete(r.PathValue("ticket"))
	if !ok {
		http.NotFound(w, r)
		return
	}
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"binary"}})
	if err != nil {
		return
	}
	conn := websocket.NetConn(r.Context(), ws, websocket.MessageBinary)
	defer conn.Close()
	for _, step := range []struct {
		message string
		answer  int64
	}{{"RFB 003.008\n", 12}, {"\x01\x01", 1}, {"\x00\x00\x00\x00", 1}} {
		_, _ = io.WriteString(conn, step.message)
		_, _ = io.CopyN(io.Discard, conn, step.answer)
	}
	_, _ = conn.Write(append(append(make([]byte, 23), byte(len(name.(string)))), name.(string)...))
	_, _ = io.Copy(conn, conn)
}

// extend is called before each method, and may name the object that answers it.
func (v *VCenter) extend(ctx *simulator.Context, method *simulator.Method) (mo.Reference, types.BaseMethodFault) {
	switch target := ctx.Map.Get(method.This).(type) {
	case *simulator.VirtualMachine:
		if slices.Contains([]string{"AcquireTicket", "ShutdownGuest", "RelocateVM_Task"}, method.Name) {
			method.This.Value += "-extended" // or else the simulator prefers its own object
			return &machine{target, v}, nil
		}
		if req, ok := method.Body.(*types.Destroy_Task); ok {
			method.This.Value += "-extended"
			return &destroyed{target.Self, v.destroy(ctx, target, req)}, nil
		}
	case *simulator.VirtualMachineSnapshot:
		// The simulator numbers the disks of a lease in their order, where vSphere has their unit numbers.
		ctx.WithLock(target, func() {
			target.Config.Hardware.Device = slices.SortedFunc(slices.Values(target.Config.Hardware.Device),
				func(a, b types.BaseVirtualDevice) int {
					return int(a.GetVirtualDevice().Key - b.GetVirtualDevice().Key)
				})
		})
	}
	return nil, nil
}

// destroy deletes one VM at a time, and waits for the deletion of its files. The simulator does that in the
// background, and reads the datastore there without its lock.
func (v *VCenter) destroy(ctx *simulator.Context, vm *simulator.VirtualMachine, req *types.Destroy_Task) soap.HasFault {
	v.destroying.Lock()
	defer v.destroying.Unlock()
	answer := vm.DestroyTask(ctx, req).(*methods.Destroy_TaskBody)
	ctx.Map.Get(answer.Res.Returnval).(*simulator.Task).Wait()
	for _, task := range ctx.Map.AllReference("Task") {
		if task := task.(*simulator.Task); task.Info.Entity.Type == "FileManager" {
			task.Wait()
		}
	}
	return answer
}

type destroyed struct {
	types.ManagedObjectReference
	answer soap.HasFault
}

func (d *destroyed) DestroyTask(*types.Destroy_Task) soap.HasFault { return d.answer }

type machine struct {
	*simulator.VirtualMachine
	vcenter *VCenter
}

func (m *machine) AcquireTicket(req *types.AcquireTicket) soap.HasFault {
	if req.TicketType != "webmks" {
		return &methods.AcquireTicketBody{Fault_: simulator.Fault("", &types.InvalidArgument{})}
	}
	ticket, server := rand.Text(), m.vcenter.server
	m.vcenter.tickets.Store(ticket, m.Name)
	host, port, _ := net.SplitHostPort(server.URL.Host)
	number, _ := strconv.Atoi(port)
	return &methods.AcquireTicketBody{Res: &types.AcquireTicketResponse{Returnval: types.VirtualMachineTicket{
		Ticket: ticket, Host: host, Port: int32(number), SslThumbprint: soap.ThumbprintSHA1(server.Certificate())}}}
}

func (m *machine) ShutdownGuest(ctx *simulator.Context, req *types.ShutdownGuest) soap.HasFault {
	switch m.Config.GuestId {
	case StubbornOS:
		return &methods.ShutdownGuestBody{Res: &types.ShutdownGuestResponse{}}
	case ToollessOS:
		return &methods.ShutdownGuestBody{Fault_: simulator.Fault("", &types.ToolsUnavailable{})}
	}
	return m.VirtualMachine.ShutdownGuest(ctx, req)
}

func (m *machine) RelocateVMTask(ctx *simulator.Context, req *types.RelocateVM_Task) soap.HasFault {
	if m.Config.GuestId != StubbornOS {
		return m.VirtualMachine.RelocateVMTask(ctx, req)
	}
	task := simulator.CreateTask(m.VirtualMachine, "relocate", nil)
	task.Info.State = types.TaskInfoStateRunning
	ctx.Map.Put(task)
	return &methods.RelocateVM_TaskBody{Res: &types.RelocateVM_TaskResponse{Returnval: task.Self}}
}
