package driver

import (
	driverpb "github.com/kilonova-cloud/kilonova/plugins/driver/proto"
)

func inventoryToProto(in *Inventory) *driverpb.Inventory {
	if in == nil {
		return nil
	}
	return &driverpb.Inventory{
		Vcpus:     int64(in.VCPUs),
		MemoryMib: in.MemoryMiB,
		DiskGib:   in.DiskGiB,
		Cells:     valuesToProto(in.Cells, cellToProto),
		Devices:   valuesToProto(in.Devices, pciDeviceToProto),
	}
}

func inventoryFromProto(in *driverpb.Inventory) *Inventory {
	if in == nil {
		return nil
	}
	return &Inventory{
		VCPUs:     int(in.Vcpus),
		MemoryMiB: in.MemoryMib,
		DiskGiB:   in.DiskGib,
		Cells:     valuesFromProto(in.Cells, cellFromProto),
		Devices:   valuesFromProto(in.Devices, pciDeviceFromProto),
	}
}

func cpuInfoToProto(in *CPUInfo) *driverpb.CPUInfo {
	if in == nil {
		return nil
	}
	return &driverpb.CPUInfo{
		Arch:     in.Arch,
		Model:    in.Model,
		Vendor:   in.Vendor,
		Sockets:  int64(in.Sockets),
		Cores:    int64(in.Cores),
		Threads:  int64(in.Threads),
		Features: in.Features,
	}
}

func cpuInfoFromProto(in *driverpb.CPUInfo) *CPUInfo {
	if in == nil {
		return nil
	}
	return &CPUInfo{
		Arch:     in.Arch,
		Model:    in.Model,
		Vendor:   in.Vendor,
		Sockets:  int(in.Sockets),
		Cores:    int(in.Cores),
		Threads:  int(in.Threads),
		Features: in.Features,
	}
}

func cellToProto(in *NUMACell) *driverpb.NUMACell {
	if in == nil {
		return nil
	}
	return &driverpb.NUMACell{
		Id:        int64(in.ID),
		Cpus:      numbersTo[int64](in.CPUs),
		Siblings:  cpuSetsToProto(in.Siblings),
		MemoryMib: in.MemoryMiB,
		Pages:     valuesToProto(in.Pages, pagesToProto),
	}
}

func cellFromProto(in *driverpb.NUMACell) *NUMACell {
	if in == nil {
		return nil
	}
	return &NUMACell{
		ID:        int(in.Id),
		CPUs:      numbersTo[int](in.Cpus),
		Siblings:  cpuSetsFromProto(in.Siblings),
		MemoryMiB: in.MemoryMib,
		Pages:     valuesFromProto(in.Pages, pagesFromProto),
	}
}

func pagesToProto(in *MemoryPages) *driverpb.MemoryPages {
	if in == nil {
		return nil
	}
	return &driverpb.MemoryPages{
		SizeKib: in.SizeKiB,
		Total:   in.Total,
		Free:    in.Free,
	}
}

func pagesFromProto(in *driverpb.MemoryPages) *MemoryPages {
	if in == nil {
		return nil
	}
	return &MemoryPages{
		SizeKiB: in.SizeKib,
		Total:   in.Total,
		Free:    in.Free,
	}
}

func pciDeviceToProto(in *HostDevice) *driverpb.HostDevice {
	if in == nil {
		return nil
	}
	return &driverpb.HostDevice{
		Address:       in.Address,
		Vendor:        in.Vendor,
		Product:       in.Product,
		Type:          string(in.Type),
		Parent:        in.Parent,
		Cell:          int64(in.Cell),
		MediatedTypes: valuesToProto(in.MediatedTypes, mediatedTypeToProto),
	}
}

func pciDeviceFromProto(in *driverpb.HostDevice) *HostDevice {
	if in == nil {
		return nil
	}
	return &HostDevice{
		Address:       in.Address,
		Vendor:        in.Vendor,
		Product:       in.Product,
		Type:          HostDeviceType(in.Type),
		Parent:        in.Parent,
		Cell:          int(in.Cell),
		MediatedTypes: valuesFromProto(in.MediatedTypes, mediatedTypeFromProto),
	}
}

func mediatedTypeToProto(in *MediatedType) *driverpb.MediatedType {
	if in == nil {
		return nil
	}
	return &driverpb.MediatedType{
		Name:      in.Name,
		Available: int64(in.Available),
	}
}

func mediatedTypeFromProto(in *driverpb.MediatedType) *MediatedType {
	if in == nil {
		return nil
	}
	return &MediatedType{
		Name:      in.Name,
		Available: int(in.Available),
	}
}

func placementToProto(in *Placement) *driverpb.Placement {
	if in == nil {
		return nil
	}
	return &driverpb.Placement{
		Cpus:           cpuSetsToProto(in.CPUs),
		Cells:          valuesToProto(in.Cells, guestCellToProto),
		PageSizeKib:    in.PageSizeKiB,
		Devices:        valuesToProto(in.Devices, placedDeviceToProto),
		EmulatorCpus:   numbersTo[int64](in.EmulatorCPUs),
		RealtimeCpus:   numbersTo[int64](in.RealtimeCPUs),
		ThreadsPerCore: int64(in.ThreadsPerCore),
	}
}

func placementFromProto(in *driverpb.Placement) *Placement {
	if in == nil {
		return nil
	}
	return &Placement{
		CPUs:           cpuSetsFromProto(in.Cpus),
		Cells:          valuesFromProto(in.Cells, guestCellFromProto),
		PageSizeKiB:    in.PageSizeKib,
		Devices:        valuesFromProto(in.Devices, placedDeviceFromProto),
		EmulatorCPUs:   numbersTo[int](in.EmulatorCpus),
		RealtimeCPUs:   numbersTo[int](in.RealtimeCpus),
		ThreadsPerCore: int(in.ThreadsPerCore),
	}
}

func guestCellToProto(in *GuestCell) *driverpb.GuestCell {
	if in == nil {
		return nil
	}
	return &driverpb.GuestCell{
		HostCell:  int64(in.HostCell),
		Cpus:      numbersTo[int64](in.CPUs),
		MemoryMib: in.MemoryMiB,
	}
}

func guestCellFromProto(in *driverpb.GuestCell) *GuestCell {
	if in == nil {
		return nil
	}
	return &GuestCell{
		HostCell:  int(in.HostCell),
		CPUs:      numbersTo[int](in.Cpus),
		MemoryMiB: in.MemoryMib,
	}
}

func placedDeviceToProto(in *PlacedDevice) *driverpb.PlacedDevice {
	if in == nil {
		return nil
	}
	return &driverpb.PlacedDevice{
		Address:      in.Address,
		MediatedType: in.MediatedType,
	}
}

func placedDeviceFromProto(in *driverpb.PlacedDevice) *PlacedDevice {
	if in == nil {
		return nil
	}
	return &PlacedDevice{
		Address:      in.Address,
		MediatedType: in.MediatedType,
	}
}

func cpuSetsToProto(in [][]int) []*driverpb.CPUSet {
	return valuesToProto(in, func(set *[]int) *driverpb.CPUSet {
		return &driverpb.CPUSet{Cpus: numbersTo[int64](*set)}
	})
}

func cpuSetsFromProto(in []*driverpb.CPUSet) [][]int {
	return valuesFromProto(in, func(set *driverpb.CPUSet) *[]int { return new(numbersTo[int](set.GetCpus())) })
}

func numbersTo[To, From int | int64](in []From) []To {
	if len(in) == 0 {
		return nil
	}
	out := make([]To, len(in))
	for i, n := range in {
		out[i] = To(n)
	}
	return out
}
