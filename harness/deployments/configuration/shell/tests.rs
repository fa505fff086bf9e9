//! Scripts, and what they assign, write and start.

use params::SpecError;

use super::super::files::Files;
use super::super::member::Host;
use super::super::{Setting, Source, Sources, unknown};
use super::Shell;

fn last_assignment(text: &str) -> Result<String, SpecError> {
    let mut sources = Sources::default();
    let mut shell = Shell::new(Files::given(Vec::new()), &mut sources);
    shell.read(&Source::new("env", text))?;
    let last = shell.assignments.pop().unwrap();
    Ok(format!(
        "{}={}",
        last.key,
        unknown::replace(last.value.expose(), "?")
    ))
}

/// The text of `/out` after a script has run in the container `db-2`, which has the file `/in`.
fn written(script: &str) -> String {
    let mut sources = Sources::default();
    let mut files = Files::of_container();
    files.write("/in", Source::new("in", "port PORT\nname $HOSTNAME\n"));
    let mut shell = Shell::new(files, &mut sources);
    let host = |names: [&str; 2]| Host {
        names: names.map(str::to_owned).into(),
        ..Host::default()
    };
    shell.hosts = vec![host(["db-2", "192.0.2.2"]), host(["db-0", "192.0.2.9"])];
    shell.knows_environment = true;
    shell.export(&[Setting::new("HOSTNAME", "db-2")]);
    shell
        .read(&Source::new("start.sh", &format!("#!/bin/bash\n{script}")))
        .unwrap();
    let out = shell
        .files
        .find("/out", "".as_ref(), shell.sources)
        .unwrap()
        .pop();
    unknown::replace(out.unwrap_or_default().text.expose().trim_end(), "?").replace('\n', "|")
}

#[test]
fn an_environment_file_is_expanded_and_not_executed() {
    for (text, expected) in [
        ("A=1\nexport B=\"$A${A}\"'$A' # no", "B=11$A"),
        ("A=x#2", "A=x#2"),
        ("A=x&y(", "A=x&y("),
        ("A=1 B=2", "B=2"),
        ("A = -x -y ", "A=-x -y"),
        ("A=h:1:2;2181", "A=h:1:2;2181"),
        ("A=\"a,\\\nb\"", "A=a,b"),
        ("N=3\nA=$((2 + N * (1 + $N)))", "A=14"),
        ("A=$((1 / 0))", "A=?"),
        ("B=\nA=${B:-x}${B-y}${C:+z}", "A=x"),
        ("A=\"$A -x\"", "A= -x"),
        ("A=\"a$(id \")\")b`id`c$HOME\"", "A=a?b?c?"),
        ("if test -f x; then\nA=1\nfi", "A=?"),
        ("if test -f x; then A=1; fi\nA=2\n; A=3", "A=2"),
    ] {
        assert_eq!(last_assignment(text).unwrap(), expected, "{text}");
    }
}

#[test]
fn a_bad_file_gets_its_line_without_its_value() {
    let error = last_assignment("A=1\nPASSWORD=\"hunter2\n").unwrap_err();
    assert_eq!(error.place().0, 2);
    assert!(!format!("{error:?}").contains("hunter2"));
    for (text, reason) in [
        (format!("A=x\n{}", "A=$A$A\n".repeat(40)), "64 KiB"),
        ("A=${B:-".repeat(1000), "too deeply"),
        ("if true; then ".repeat(1000), "too deeply"),
        ("f() { f; }; f".to_owned(), "too deeply"),
        (
            "for a in 1 2 3 4 5 6 7 8 9; do ".repeat(9) + &":; done; ".repeat(9),
            "too much",
        ),
        ("if true; then A=1".to_owned(), "`fi`"),
    ] {
        let message = last_assignment(&text).unwrap_err().message;
        assert!(message.contains(reason), "{reason}: {message}");
    }
}

#[test]
fn a_start_script_writes_what_the_shell_would() {
    for (script, expected) in [
        ("echo a >/out && sleep 1 && echo -e 'b\\nc' >>/out", "a|b|c"),
        (
            "cat >/out <<END\n${HOSTNAME##*-} \\$A\nEND\necho b >>/out",
            "2 $A|b",
        ),
        ("cat <<-'END' | tee /out\n\t$A\n\tEND", "$A"),
        (
            "cp /in /out; sed -i \"s/PORT/$((6000 + 1))/; /name/d\" /out",
            "port 6001",
        ),
        (
            "sed -E 's|^(port) .*|\\1 7|' /in >/out",
            "port 7|name $HOSTNAME",
        ),
        ("envsubst </in >/out", "port PORT|name db-2"),
        (
            "echo $(getent hosts db-0 | awk '{ print $1 }') $(hostname -i) >/out",
            "192.0.2.9 192.0.2.2",
        ),
        (
            "[[ $(hostname) =~ -([0-9]+)$ ]] || exit 1; echo ${BASH_REMATCH[1]} >/out",
            "2",
        ),
        (
            "if [ \"$HOSTNAME\" = db-0 ]; then echo a; elif [ -z \"$A\" ]; then echo b; else echo c; fi >/out",
            "b",
        ),
        (
            "for ((i = 1; i <= 2; i++)); do printf 's.%d\\n' $i; done >/out",
            "s.1|s.2",
        ),
        (
            "f() { echo \"$1-$2\"; }; case $HOSTNAME in *-0) f a ;; *) f b c ;; esac >/out",
            "b-c",
        ),
        (
            "until ping db-0; do sleep 1; done; grep -q port /in || echo a >/out; echo b >>/out",
            "b",
        ),
        (
            "A=(x 'y z'); A+=(w); for a in \"${A[@]}\"; do echo $a; done >/out",
            "x|y z|w",
        ),
    ] {
        assert_eq!(written(script), expected, "{script}");
    }
}

#[test]
fn what_depends_on_the_running_container_is_unknown() {
    for script in [
        "if redis-cli ping; then echo a >/out; fi",
        "echo $(curl db-0) >/out",
        "cp /in /out.x; yq -i .a=1 /out.x; cp /out.x /out",
        "sed -n p /in >/out",
        "cp /in /out; ping db-0 && sed -i s/a/b/ /out",
    ] {
        assert!(written(script).contains('?'), "{script}");
    }
}

#[test]
fn a_program_gets_only_exported_variables_and_keeps_empty_arguments() {
    let script = "#!/bin/sh\nA=1; export B=2; set -a; C=3\nset -- x ''\nD=4 exec gosu db server \"$@\" $E\nother";
    let mut sources = Sources::default();
    let mut shell = Shell::new(Files::of_container(), &mut sources);
    shell.knows_environment = true;
    shell.read(&Source::new("start.sh", script)).unwrap();
    let [server] = &shell.invocations[..] else {
        panic!("nothing follows `exec`");
    };
    assert!(
        server
            .environment
            .iter()
            .map(|variable| &variable.key)
            .eq(["B", "C", "D"])
    );
    assert!(
        server
            .words
            .iter()
            .map(|word| word.value.expose())
            .eq(["server", "x", ""])
    );
}
