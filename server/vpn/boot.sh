#!/bin/sh
# Sets up the project's VPN. The image needs OpenVPN 2.5 or newer, and curl or wget.
set -eu
mkdir -p /etc/kilonova-vpn
cd /etc/kilonova-vpn
(umask 077 && : >server.conf)
cat >server.conf <<'END'
dev tun
proto udp4
port {{.Port}}
topology subnet
server {{.Clients}}
{{range .Routes}}push "route {{.}}"
{{end}}tun-mtu 1300
keepalive 10 60
explicit-exit-notify 1
persist-key
persist-tun
duplicate-cn
dh none
remote-cert-tls client
crl-verify crl.pem
<ca>
{{.Root}}</ca>
<cert>
{{.Certificate}}</cert>
<key>
{{.Key}}</key>
END

# OpenVPN starts only with a current CRL. A new one restarts it, which ends the sessions of revoked certificates.
cat >run <<'END'
#!/bin/sh
cd /etc/kilonova-vpn || exit
echo 1 >/proc/sys/net/ipv4/ip_forward
rm -f crl.pem
user=$(id nobody >/dev/null 2>&1 && echo --user nobody)
pid=
while :; do
	{ curl -fs -m 10 {{.CRL}} || timeout 10 wget -qO- {{.CRL}}; } >crl.new 2>/dev/null
	if grep -q 'END X509 CRL' crl.new && ! cmp -s crl.new crl.pem; then
		mv crl.new crl.pem
		[ -z "$pid" ] || { kill "$pid" && wait "$pid"; }
	fi
	if [ -f crl.pem ] && { [ -z "$pid" ] || ! kill -0 "$pid" 2>/dev/null; }; then
		openvpn --config server.conf $user &
		pid=$!
	fi
	sleep 5
done
END
chmod 755 run

if [ -d /run/systemd/system ]; then
	printf '%s\n' '[Service]' "ExecStart=$PWD/run" 'Restart=always' '[Install]' 'WantedBy=multi-user.target' \
		>/etc/systemd/system/kilonova-vpn.service
	systemctl enable --now --no-block kilonova-vpn
else
	printf '%s\n' '#!/bin/sh' "setsid $PWD/run >/var/log/kilonova-vpn.log 2>&1 &" >/etc/rc.local
	chmod 755 /etc/rc.local
	/etc/rc.local
fi
