//! Tests of the parts that all products share.

mod canaries;
mod conditions;
pub mod grammar;
mod patches;
mod safeguards;
mod understanding;
mod warnings;

use std::fs;
use std::path::Path;

use super::files::Files;
use super::hosts::{Address, Hosts};
use super::member::Member;
use super::passwords::Passwords;
use super::product::Collected;
use super::program::Program;
use super::reader::Reader;
use super::shell::Shell;
use super::*;

fn pairs(settings: &[Setting]) -> Vec<String> {
    let pair = |it: &Setting| format!("{}={}", it.key, unknown::replace(it.value.expose(), "?"));
    settings.iter().map(pair).collect()
}

fn write(dir: &Path, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
    let path = dir.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    path
}

struct Deployment {
    name: String,
    /// The path and the text of each file.
    files: Vec<(String, String)>,
}

/// The deployments in a directory, which is relative to `tests`.
fn deployments(dir: &str) -> Vec<Deployment> {
    let below = |dir: &Path, pattern: &str| {
        let dir = glob::Pattern::escape(&dir.to_string_lossy());
        Vec::from_iter(glob::glob(&format!("{dir}/{pattern}")).unwrap().flatten())
    };
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .join("tests")
        .join(dir);
    let mut all = Vec::new();
    for dir in below(&root, "*").iter().filter(|path| path.is_dir()) {
        let mut files = Vec::new();
        for file in below(dir, "**/*").iter().filter(|path| path.is_file()) {
            let name = file.strip_prefix(dir).unwrap().display().to_string();
            files.push((name, fs::read_to_string(file).unwrap()));
        }
        let name = dir.file_name().unwrap().display().to_string();
        all.push(Deployment { name, files });
    }
    assert!(!all.is_empty());
    all
}

fn read(
    files: &[(String, String)],
) -> Result<(tempfile::TempDir, Option<Configuration>), SpecError> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        write(dir.path(), name, text);
    }
    let configuration = Configuration::read(&[dir.path().to_owned()])?;
    Ok((dir, configuration))
}

#[test]
fn a_unit_takes_its_drop_ins_and_environment_files() {
    let dir = tempfile::tempdir().unwrap();
    let unit =
        "[Service]\nEnvironment=A=1 \"B=-x -y\"\nEnvironmentFile=/etc/default/%p\nExecStart=/old\n";
    write(dir.path(), "db.service", unit);
    write(
        dir.path(),
        "a.conf",
        "[Service]\nExecStart=\nExecStart=/db $B \\\n# no\n  --a=${A} %H\n",
    );
    write(dir.path(), "db", "A=2\n");
    let mut sources = Sources::read(&[dir.path().to_owned()]).unwrap();
    let unit = unit::find(sources.given(), |_| true).remove(0);
    let start = unit
        .start(&Files::given(Vec::new()), &[], &mut sources)
        .unwrap();
    let command = &start.invocations[0].words;
    assert_eq!(pairs(command), ["=/db", "=-x", "=-y", "=--a=2", "=?"]);
    assert_eq!(
        command[3].place.as_ref().unwrap().to_string(),
        "a.conf, line 5"
    );
}

#[test]
fn an_include_is_found_by_its_longest_suffix_and_only_beside_the_given_files() {
    let dir = tempfile::tempdir().unwrap();
    let outside = write(dir.path(), "outside.conf", "");
    let main = write(dir.path(), "in/main.conf", "");
    write(dir.path(), "in/a.conf", "short");
    write(dir.path(), "in/conf.d/a.conf", "long");
    std::os::unix::fs::symlink(&outside, dir.path().join("in/link")).unwrap();
    let mut sources = Sources::read(&[main]).unwrap();
    let main = sources.given()[0].clone();
    let member = Member::new(Program::Redis, Vec::new(), Files::given(Vec::new()));
    let mut notes = Vec::new();
    let mut reader = Reader::new(&member, &mut sources, &mut notes);
    for pattern in ["/etc/db/conf.d/a.conf", "/etc/db/conf.d/*.conf"] {
        assert_eq!(reader.include(&main, 1, pattern).unwrap()[0].text, "long");
    }
    for pattern in [
        outside.to_str().unwrap(),
        "../outside.conf",
        "link",
        "/etc/other.d/*.conf",
    ] {
        assert!(reader.include(&main, 1, pattern).is_err(), "{pattern}");
    }
    let cycle = (0..20).try_fold(main, |from, _| {
        reader
            .include(&from, 1, "main.conf")
            .map(|mut found| found.remove(0))
    });
    assert!(cycle.unwrap_err().message.contains("10 levels"));
}

#[test]
fn only_small_regular_text_files_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    for (path, why) in [
        (pipe, "regular file"),
        (write(dir.path(), "large", "#".repeat(2 << 20)), "1 MiB"),
        (write(dir.path(), "binary", "\0"), "text file"),
    ] {
        assert!(Sources::read(&[path]).unwrap_err().message.contains(why));
    }
    let sources = Sources::read(&[dir.path().to_owned()]).unwrap();
    assert_eq!(sources.unreadable().len(), 3);
}

#[test]
fn an_unrendered_template_is_refused_at_its_line() {
    for tag in [
        "{{ tick }}",
        "{{- .Values.tick }}",
        "<%= @tick %>",
        "{% if a %}1{% endif %}",
    ] {
        let text = format!("# {{{{ managed }}}}\ndataDir=/z\nclientPort=2181\ntickTime={tag}\n");
        let error = Configuration::from_texts(&[("zoo.cfg", &text)]).unwrap_err();
        assert_eq!(error.place().0, 4);
        assert!(error.message.contains("unrendered"));
    }
}

#[test]
fn yaml_keeps_its_types_and_dotted_names() {
    let text = "a:\n  b.c: on\n  d: 'on'\n  e: 0700\n  f:\n  g: [{h: 1}, 'x: y']\n";
    let settings = nested::parse(&Source::new("a.yml", text)).unwrap();
    assert_eq!(
        pairs(&settings),
        [
            r"a.b\.c=on",
            "a.d=on",
            "a.e=0700",
            "a.f=",
            "a.g[0].h=1",
            "a.g[1]=x: y"
        ]
    );
    let written =
        "a:\n  b.c: on\n  d: \"on\"\n  e: 0700\n  f:\n  g:\n    -\n      h: 1\n    - \"x: y\"\n";
    assert_eq!(nested::to_yaml(&settings), written);
    assert_eq!(
        nested::to_json(&settings[3..]),
        r#"{"a": {"f": null, "g": [{"h": 1}, "x: y"]}}"#
    );
}

#[test]
fn hosts_map_one_to_one() {
    let mut hosts = Hosts::default();
    let nodes = ["A.test", "[2001:db8::1]", "a.test.", "2001:db8:0::1"].map(|host| hosts.add(host));
    assert_eq!(nodes, [0, 1, 0, 1]);
    assert_ne!(hosts.replace("b.test"), hosts.replace("c.test"));
    assert!(hosts::network_contains("192.0.2.0/25", "192.0.2.127"));
    assert!(!hosts::network_contains("192.0.2.0/25", "192.0.2.128"));
    let url = "nats://u:p@[2001:db8::1]:6222/x";
    let address = Address::parse(url).unwrap();
    assert_eq!(hosts.node(&address.host), Some(1));
    assert_eq!(address.to_string(), url);
}

#[test]
fn passwords_map_one_to_one() {
    let mut passwords = Passwords::default();
    for (key, value, expected) in [
        ("vendor.apiKey", "a b", "generated-password-1"),
        ("pw", "1234", "generated-password-2"),
        ("token", "a b", "generated-password-1"),
        ("password_encryption", "md5", "md5"),
    ] {
        assert_eq!(passwords.replace_if_secret(key, value), expected);
    }
}

#[test]
fn the_users_text_is_never_a_template() {
    let text = format!("{{{{a}}}} {{% {{# {{b {{{}", template::variable("ip"));
    let expected = r##"{{ "{" }}{a}} {{ "{" }}% {{ "{" }}# {b {{ "{" }}{{ip}}"##;
    assert_eq!(template::literal(&text), expected);
}

#[test]
fn a_copy_has_no_parameter_that_its_servers_ignore() {
    let configuration = Configuration::from_texts(DEPLOYMENTS[0]).unwrap();
    let copy = configuration.copy(&Layout::default(), &[]).unwrap();
    let dir = tempfile::tempdir().unwrap();
    systems::init::write_files(&dir.path().join("db"), &copy.files).unwrap();
    let system = systems::System::load(&dir.path().join("db")).unwrap();
    assert!(system.defaults().iter().all(|(name, _)| name != "pre-vote"));
    assert!(!system.ranges().contains_key("election-timeout"));
}

const DEPLOYMENTS: [&[(&str, &str)]; 5] = [
    &[(
        "etcd.env",
        "ETCD_NAME=a\nETCD_ELECTION_TIMEOUT=2000 ETCD_SNAPSHOT_COUNT=9\n\
        ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://a.test:2380\n\
        ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379\nETCD_ADVERTISE_CLIENT_URLS=http://a.test:2379\n\
        ETCD_INITIAL_CLUSTER=\"a=http://a.test:2380,\\\nb=http://b.test:2380,c=http://c.test:2380\"\n",
    )],
    &[(
        "zoo.cfg",
        "tickTime=500\ninitLimit=10\nsyncLimit=4\ndataDir=/z\nclientPort=2181\n\
        server.1=a.test:2888:3888\nserver.2=b.test:2888:3888\nserver.3=c.test:2888:3888\n",
    )],
    &[(
        "patroni.yml",
        "scope: s\nname: a\nrestapi:\n  listen: a.test:8008\n  connect_address: a.test:8008\n\
        etcd3:\n  hosts: a.test:2379,b.test:2379,c.test:2379\nbootstrap:\n  dcs:\n    ttl: 30\n\
        postgresql:\n  listen: a.test:5432\n  connect_address: a.test:5432\n  data_dir: /p\n  authentication:\n    \
        superuser: {username: postgres, password: hunter2}\n    replication: {username: r, password: hunter2}\n",
    )],
    &[
        (
            "redis.conf",
            "port 6379\nappendonly yes\nrequirepass hunter2\nmasterauth \"hunter2\"\n",
        ),
        (
            "sentinel.conf",
            "sentinel monitor m 192.0.2.1 6379 2\nsentinel auth-pass m hunter2\n",
        ),
    ],
    &[(
        "nats.conf",
        "server_name: a\njetstream {\n  store_dir: /n\n}\ncluster {\n  name: c\n  port: 6222\n  \
        routes: [\"nats://a.test:6222\", \"nats://b.test:6222\", \"nats://c.test:6222\"]\n}\n",
    )],
];

#[test]
fn a_byte_that_is_not_utf_8_is_an_error_only_in_a_value() {
    let dir = tempfile::tempdir().unwrap();
    let read = |text: &[u8]| Configuration::read(&[write(dir.path(), "etcd.env", text)]);
    assert!(read(b"# caf\xe9\nETCD_NAME=a\n").unwrap().is_some());
    let error = read(b"ETCD_NAME=a\nETCD_INITIAL_CLUSTER_TOKEN=caf\xe9\n")
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("etcd.env:2") && error.contains("not UTF-8"),
        "{error}"
    );
}

#[test]
fn the_copy_does_not_depend_on_how_the_files_were_saved() {
    let variants: [fn(&str) -> Vec<u8>; 7] = [
        |text| text.into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', "\r").into(),
        |text| text.replace('\n', " \t\n").into(),
        |text| format!("\n\n{}", text.trim_end()).into(),
        |text| format!("\u{feff}{text}").into(),
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
    ];
    for files in DEPLOYMENTS {
        let copies = variants.map(|save| {
            let dir = tempfile::tempdir().unwrap();
            let paths = Vec::from_iter(
                files
                    .iter()
                    .map(|(name, text)| write(dir.path(), name, save(text))),
            );
            let configuration = Configuration::read(&paths).unwrap().unwrap();
            configuration.copy(&Layout::default(), &[]).unwrap()
        });
        for (variant, copy) in copies.iter().enumerate() {
            assert_eq!(
                copy.files, copies[0].files,
                "{}, variant {variant}",
                files[0].0
            );
            assert_eq!(copy.members.len(), 3);
            assert!(!format!("{copy:?}").contains("hunter2"));
        }
    }
}

/// Reads YAML, JSON or a script, with the keys as they are written.
struct Verbatim;

impl Product for Verbatim {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn recognizes(&self, _: &Source) -> bool {
        true
    }

    fn members_in(&self, _: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
        unreachable!("the test makes its member")
    }

    fn read(&self, _: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
        unreachable!("the test reads the settings")
    }

    fn copy(&self, _: &[Configured], _: &Layout, _: &Vocabulary) -> Result<SystemCopy, SpecError> {
        unreachable!("a diff needs no copy")
    }

    fn known_words(&self) -> &'static str {
        "db"
    }

    fn names(&self, _: &Configured) -> Vec<String> {
        Vec::new()
    }

    fn data_dir(&self, _: &Configured) -> Option<Private> {
        None
    }

    fn remedies(&self, _: &[Configured], _: &Layout) -> Vec<Remedy> {
        Vec::new()
    }

    fn keys(&self) -> &'static super::key_table::KeyTable {
        super::etcd::Etcd.keys()
    }

    fn is_resettable(&self, _: &Setting) -> bool {
        true
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        format!("{}={}", setting.key, setting.value.expose())
    }

    fn nested_key(&self, setting: &Setting) -> Option<String> {
        setting
            .key
            .starts_with(char::is_lowercase)
            .then(|| setting.key.clone())
    }
}

fn verbatim(path: PathBuf) -> Configuration {
    let mut sources = Sources::read(&[path]).unwrap();
    let source = sources.given()[0].clone();
    let mut settings = Vec::new();
    if source.name() == "yaml" {
        settings = nested::parse(&source).unwrap();
    } else {
        let mut shell = Shell::new(Files::given(Vec::new()), &mut sources);
        shell.read(&source).unwrap();
        for word in shell
            .invocations
            .iter()
            .flat_map(|invocation| &invocation.words)
        {
            if let Some((key, value)) = word.value.expose().split_once('=') {
                settings.push(Setting::new(key, value).at(word.place.clone().unwrap()));
            }
        }
        settings.extend(shell.assignments);
    }
    let member = Configured::of(
        &Member::new(Program::Etcd, Vec::new(), Files::given(Vec::new())),
        settings,
    );
    let mut configuration = Configuration::new(input::Deployment {
        product: &Verbatim,
        members: vec![member],
        sources,
        notes: Vec::new(),
    })
    .unwrap();
    configuration.vocabulary = configuration.vocabulary.with_keys("a b d x");
    configuration
}

#[test]
fn a_diff_edits_only_the_setting_and_has_only_harmless_lines() {
    const HIDDEN: &str = "# line 1 may hold a secret, and is not shown\n";
    let set = Change::set;
    let remove = Change::remove;
    for (name, text, change, hunks) in [
        (
            "sh",
            "export A=\"1\"\n",
            set("A", "2"),
            "@@ -1,1 +1,1 @@\n-export A=\"1\"\n+export A=\"2\"\n",
        ),
        ("sh", "A=1 # 2\n", set("A", "2"), HIDDEN),
        ("sh", "A=1 B=other\n", set("A", "2"), HIDDEN),
        ("sh", "A=1 UNKNOWN=7\n", set("A", "2"), HIDDEN),
        (
            "sh",
            "A=1\nexport B=2\n",
            remove("B"),
            "@@ -2,1 +1,0 @@\n-export B=2\n",
        ),
        ("sh", "A=1\n", set("B", "2"), "@@ -1,0 +2,1 @@\n+B=2\n"),
        ("sh", "A=1 TOKEN=1234\n", remove("A"), HIDDEN),
        (
            "sh",
            "db \\\n --a=1\n",
            remove("--a"),
            "@@ -1,1 +1,1 @@\n-db \\\n+db\n@@ -2,1 +1,0 @@\n- --a=1\n",
        ),
        (
            "sh",
            "db \\\n --a=1\n",
            set("--b", "2"),
            "@@ -1,0 +2,1 @@\n+ --b=2 \\\n",
        ),
        (
            "yaml",
            "x:\n  a:\n    b: 1\na:\n  b: 1\n",
            set("a.c.d", "on"),
            "@@ -4,0 +5,2 @@\n+  c:\n+    d: on\n",
        ),
        (
            "yaml",
            "{\"a\": 1}",
            set("b", "true"),
            "@@ -1,1 +1,1 @@\n-{\"a\": 1}\n+{\"b\": true, \"a\": 1}\n",
        ),
        (
            "yaml",
            "{\"a\": 1, \"b\": 1}",
            remove("b"),
            "@@ -1,1 +1,1 @@\n-{\"a\": 1, \"b\": 1}\n+{\"a\": 1}\n",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let path = write(dir.path(), name, text);
        let mut header = format!("--- {0}\n+++ {0}\n", path.display());
        if hunks.contains(",0 +") {
            header += "# This diff has no context. For git apply, use --patch.\n";
        }
        let configuration = verbatim(path);
        assert_eq!(configuration.diff(&[change]), header + hunks);
    }
}
