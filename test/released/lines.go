package released

// commandLine is a command as a person or a script would run it. The programs of a release
// and today's run it on the same files, and must exit with the same code. If the output is
// JSON, today's must have every key that the release prints.
//
// Lines run in order, in the directory that layInputs fills. They must not depend on the
// machine's own files or use the network.
type commandLine struct {
	line string
	code int
	json bool
}

var linesSince45a8af9 = []commandLine{
	{"userdata init other --dir new --servers 3 --control-planes 1", 0, false},
	{"userdata init other --dir new", 65, false},
	{"userdata check", 0, false},
	{"userdata check -f cluster.yaml -o json", 0, true},
	{"userdata check -f wrong.yaml -o json", 65, true},
	{"userdata check -f none.yaml", 65, false},
	{"userdata check --join --limit ec2", 0, false},
	{"userdata check --nonsense", 64, false},
	{"userdata lock --list", 0, false},
	{"userdata lock --check --from empty", 1, false},
	{"userdata plan -o json", 0, true},
	{"userdata render", 0, false},
	{"userdata render --format script --role worker --limit 16384", 0, false},
	{"userdata render --format mime --server cp1 --prefix /opt", 0, false},
	{"userdata render --format ignition", 0, true},
	{"userdata render --format dir --output-dir tree", 0, false},
	{"userdata render --per-server servers.txt --output-dir out", 0, false},
	{"userdata render --per-server servers.txt", 0, true},
	{"userdata render --join --ca " + firstCA, 0, false},
	{"userdata render --join", 64, false},
	{"userdata render --limit 10", 65, false},
	{"userdata show server/etc/muster/cluster.yaml", 0, false},
	{"userdata show -o json server/etc/muster/cluster.yaml", 0, true},
	{"userdata diff cluster.yaml changed.yaml -o json", 0, true},
	{"userdata diff cluster.yaml changed.yaml --exit-code", 1, false},
	{"userdata diff cluster.yaml", 0, false},
	{"userdata schema", 0, false}, // see compareClusterSchemas
	{"userdata version -o json", 0, true},
	{"userdata completion bash", 0, false},
	{"userdata completion csh", 64, false},
	{"userdata man", 0, false},
	{"userdata rotate", 0, false},
	{"userdata nonsense", 64, false},

	{"bootstrap", 64, false},
	{"bootstrap status -o json --socket none.sock", 69, false},
	{"bootstrap status -o xml", 64, false},
	{"bootstrap peers --socket none.sock", 69, false},
	{"bootstrap apply -f cluster.yaml --revision 0 --yes -o json --socket none.sock", 69, false},
	{"bootstrap apply", 64, false},
	{"bootstrap quorum --majority --socket none.sock", 69, false},
	{"bootstrap supersede --epoch 0 --confirm-dead 00841981f0aa8f41edbafac928af0b30 --lose-cluster none --socket none.sock", 69, false},
	{"bootstrap approve 00841981f0aa8f41edbafac928af0b30 --yes --socket none.sock", 69, false},
	{"bootstrap remove cp3 --socket none.sock", 69, false},
	{"bootstrap replace cp3 --socket none.sock", 69, false},
	{"bootstrap leave --no-drain --drain-timeout 5m -o json --socket none.sock", 69, false},
	{"bootstrap metadata --platform packet --file packet.json -o json", 0, true},
	{"bootstrap net plan -o json --config server/etc/muster/cluster.yaml --device server/var/lib/muster/device.json", 0, true},
	{"bootstrap agent --config wrong.yaml", 78, false},
	{"bootstrap directory --plan none.json --config server/etc/muster/cluster.yaml", 69, false},
	{"bootstrap announce --config none.json", 69, false},
}

var linesSince6396cf5 = []commandLine{
	{"userdata inviter --invite-key new.invite-key", 0, false},
	{"userdata inviter -f closed.yaml", 0, false},
	{"userdata inviter --invite-key servers.txt", 65, false},
	{"userdata check -f closed.yaml -o json", 0, true},
	{"userdata plan -f closed.yaml -o json", 0, true},
	{"userdata diff cluster.yaml closed.yaml -o json", 0, true},
	{"userdata show -o json closed.yaml", 0, true},
	{"userdata lock -f closed.yaml --list", 0, false},
	{"userdata lock --images --registry 127.0.0.1:1 --check --list", 64, false},
	{"userdata render -f closed.yaml --join --ca " + firstCA + " --for 48h --servers 5 --role worker", 0, false},
	{"userdata render -f closed.yaml --join --ca " + firstCA + " --for 48h --servers 5 --invite-key new.invite-key", 65, false},
	{"userdata render -f closed.yaml --for 48h --servers 5", 64, false},
	{"userdata render --join --ca " + firstCA + " --for 48h --servers 5", 65, false},
	{"userdata render --secret none.age --identity none.txt", 65, false},

	{"bootstrap version -o json", 0, true},
	{"bootstrap completion bash", 0, false},
	{"bootstrap completion csh", 64, false},
	{"bootstrap status --watch --timeout 1ms --socket none.sock", 69, false},
	{"bootstrap doctor -o xml", 64, false},
	{"bootstrap timeline formation --svg --socket none.sock", 69, false},
	{"bootstrap timeline --list -o json --socket none.sock", 69, false},
	{"bootstrap report --socket none.sock", 69, false},
	{"bootstrap support one.tar.gz two.tar.gz", 64, false},
	{"bootstrap tpm --device none", 69, false},
	{"bootstrap snapshot -o json --socket none.sock", 69, false},
	{"bootstrap snapshot --list --socket none.sock", 69, false},
	{"bootstrap snapshot --unpack none.tar.gz.age", 64, false},
	{"bootstrap restore --from survivor --confirm-dead cp2,cp3 --yes -o json --socket none.sock", 69, false},
	{"bootstrap restore --cancel --yes --socket none.sock", 69, false},
	{"bootstrap recover --confirm-dead cp1,cp2,cp3 --yes --socket none.sock", 69, false},
	{"bootstrap approve 5f1c-9a2e-07bd-44c3-e618 --yes --socket none.sock", 69, false},
	{"bootstrap rotate encryption --yes -o json --socket none.sock", 69, false},
	{"bootstrap rotate ca --yes --socket none.sock", 69, false},
	{"bootstrap rotate agent-ca --yes --socket none.sock", 69, false},
	{"bootstrap net render --config server/etc/muster/cluster.yaml --device server/var/lib/muster/device.json", 78, false},
}

// The commands that use SSH get a missing cluster file, so that they contact no server.
var linesSince15ca649 = []commandLine{
	{"userdata init lan --dir lan --servers 3 --vip 192.168.1.50 --pool 192.168.1.200-192.168.1.220", 0, false},
	{"userdata check -f lan/cluster.yaml -o json", 0, true},
	{"userdata plan -f lan/cluster.yaml -o json", 0, true},
	{"userdata init lan --dir listed --inventory none.csv", 65, false},
	{"userdata render --with none.yaml", 65, false},
	{"userdata lock -f none.yaml --update --check", 65, false},
	{"userdata serve -f none.yaml --listen 127.0.0.1:0", 65, false},
	{"userdata wait -f none.yaml --servers 3 --timeout 1s -o json", 65, false},
	{"userdata kubeconfig -f none.yaml --user ada --read-only --for 1h --kubeconfig config", 65, false},
	{"userdata status -f none.yaml --on cp1 --ssh-user ada --wide", 65, false},
	{"userdata apply -f none.yaml --dry-run --reconfigure -o json", 65, false},
	{"userdata apply --dry-run --yes", 64, false},
	{"userdata snapshot -f none.yaml --from latest", 65, false},
	{"userdata report -f none.yaml", 65, false},
	{"userdata support -f none.yaml", 65, false},
	{"userdata rotate -f none.yaml --rollout", 65, false},
	{"userdata run -f none.yaml -- status", 65, false},
	{"userdata run", 64, false},

	{"bootstrap status --wide --socket none.sock", 69, false},
	{"bootstrap report --quick --socket none.sock", 69, false},
	{"bootstrap apply -f cluster.yaml --reconfigure --socket none.sock", 69, false},
	{"bootstrap sign -o xml", 64, false},
	{"bootstrap open-ports -o xml", 64, false},
	{"bootstrap link --config none.json --socket none.sock", 69, false},
	{"bootstrap balance --config none.json --socket none.sock", 69, false},
}
