<domain type="qemu">
  <name>guest</name>
  <uuid>11111111-2222-4333-8444-555555555555</uuid>
  <metadata/>
  <memory unit="MiB">512</memory>
  <vcpu placement="static">4</vcpu>
  <iothreads>1</iothreads>
  <sysinfo type="smbios">
    <system>
      <entry name="manufacturer">Kilonova</entry>
      <entry name="product">OpenStack Nova</entry>
      <entry name="serial">11111111-2222-4333-8444-555555555555</entry>
      <entry name="uuid">11111111-2222-4333-8444-555555555555</entry>
      <entry name="family">Virtual Machine</entry>
    </system>
    <oemStrings>
      <entry>kilonova.hostname=guest</entry>
    </oemStrings>
  </sysinfo>
  <os>
    <type arch="x86_64" machine="pc">hvm</type>
    <bios useserial="yes"/>
    <smbios mode="sysinfo"/>
  </os>
  <features>
    <acpi/>
    <apic/>
    <vmcoreinfo state="on"/>
    <tcg>
      <tb-cache unit="MiB">64</tb-cache>
    </tcg>
  </features>
  <cpu mode="maximum">
    <topology sockets="1" cores="4" threads="1"/>
  </cpu>
  <clock offset="utc"/>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <pm>
    <suspend-to-mem enabled="no"></suspend-to-mem>
    <suspend-to-disk enabled="no"></suspend-to-disk>
  </pm>
  <devices>
    <disk type="file" device="disk">
      <driver name="qemu" type="raw" cache="none" error_policy="enospace" io="threads" discard="unmap" iothread="1" detect_zeroes="unmap"/>
      <source file="/i/root">
        <seclabel model="dac" relabel="no"/>
      </source>
      <backingStore/>
      <target dev="vda" bus="virtio"/>
      <serial>root</serial>
      <boot order="1"/>
      <alias name="ua-disk-root"/>
    </disk>
    <serial type="unix">
      <source mode="bind" path="/i/serial.sock"/>
      <target port="0"/>
      <log file="/i/console.log" append="on"/>
    </serial>
    <channel type="unix">
      <target type="virtio" name="org.qemu.guest_agent.0"/>
    </channel>
    <input type="tablet" bus="usb"/>
    <graphics type="vnc">
      <listen type="socket" socket="/i/vnc.sock"/>
    </graphics>
    <video>
      <model type="vga" heads="1"/>
    </video>
    <memballoon model="virtio" autodeflate="on" freePageReporting="on">
      <stats period="10"/>
    </memballoon>
    <rng model="virtio">
      <backend model="random">/dev/urandom</backend>
    </rng>
    <panic model="isa"/>
  </devices>
</domain>
