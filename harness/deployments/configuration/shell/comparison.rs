//! Generates scripts, and compares what schism takes them to compute with what bash does.

use std::process::Command;

use super::super::files::Files;
use super::super::tests::grammar::{self, Rules};
use super::super::{Source, Sources, unknown};
use super::Shell;

const SCRIPTS: usize = 1000;
const RULES: &Rules = &[
    ("var", "A|B|C"),
    ("text", "1|2|3|10|07|a|b|ab|a.b|a-1|a/b/c|1,2|x:y"),
    (
        "pattern",
        r#"a*|*b|?|*.|*/|-*|[ab]|[!a]*|[a-c]|"a*"|'?'|\*|$<var>|"$<var>"|[[:digit:]]|[^a]|/|."#,
    ),
    (
        "number",
        "1|2|3|<var>|$<var>|<number>+<number>|<number>*2|(<number>-1)|<number>%2|<number>>1|<var>++|-1|2**2",
    ),
    (
        "expansion",
        r#"$<var>|$<var>|${<var>}|${<var>:-<word>}|${<var>-<word>}|${<var>:+<word>}|${<var>:=<text>}|${<var>#<pattern>}|${<var>##<pattern>}|${<var>%<pattern>}|${<var>%%<pattern>}|${<var>/<pattern>/<text>}|${<var>//<pattern>/}|${<var>/#a/b}|${<var>//\//_}|${<var>:1}|${#<var>}|${<var>^^}|${L[1]}|${L[@]}|${L[*]}|$L|$1|$2|$#|$*|$@|$((<number>))|$(<print>)|$(<statement>; <print>)|$(<print> ¦ <filter>)|$(outside)"#,
    ),
    (
        "word",
        r#"<text>|<text>|<text>|<expansion>|"<expansion>"|"<expansion>"|<text><expansion>|"<text> <text>"|'$A'|''|{1..2}|{a,b}|$'a\tb'"#,
    ),
    (
        "print",
        r#"echo <word>|echo <word> <word>|echo -n <word>|echo -e "a\n<text>"|printf %s <word>|printf '%s-%s\n' <word> <word>|printf '%d\n' 3|printf %03d 7|seq 1 2|cat /FILE"#,
    ),
    (
        "filter",
        "cut -d. -f2|cut -d / -f 1|awk '{print $2}'|sed s/a/b/|sed 's/[0-9]/n/g'|head -1|tr a b|cat",
    ),
    (
        "test",
        r#"true|false|outside|outside|[ "<expansion>" = <text> ]|[ -z "$<var>" ]|[ -n "<expansion>" ]|[ "$<var>" != "$<var>" ]|[[ $<var> == <pattern> ]]|[[ $<var> =~ ^(.)(.*)$ ]]|[[ $<var> =~ "a.b" ]]|[[ -n $<var> && ( $A == 1 ¦¦ $B == a ) ]]|((<number>))|! <test>|echo "$<var>" ¦ grep -q a|f <word>|[ -f /FILE ]"#,
    ),
    (
        "statement",
        r#"<var>=<word>|<var>=<word>|<var>=<word>|<var>=<word>|<var>+=<word>|export <var>=<word>|export A=<word> B=<word>|unset <var>|L=(<word> <word>)|L+=(<word>)|<var>=${BASH_REMATCH[1]}|set -- <word> <word>|shift|f <word> <word>|<var>=<word> f|<compound>|<compound>|<compound>|<compound>|<print> >/FILE|<print> >>/FILE|<rare>"#,
    ),
    (
        "compound",
        r#"if <test>; then <statement>; fi|if <test>; then <statement>; else <statement>; fi|<test> && <statement>|<test> ¦¦ <statement>|(<space><statement>)|{ <statement>; <statement>; }|{ <statement>; } ¦ cat|true ¦ { <statement>; }|case <word> in <pattern>) <statement> ;; *) <statement> ;; esac|for i in <word> <word>; do <jump>; <var>+=$i; done|for ((i = 0; i < 2; i++)); do <jump>; <var>+=$i; done|n=0; while [ $n -lt 3 ]; do n=$((n + 1)); <jump>; <var>+=$n; done|<var>=$(false) ¦¦ <statement>|eval '<var>=<text>'"#,
    ),
    (
        "jump",
        ":|:|outside|<test> && break|<test> && continue|<var>=<word>",
    ),
    ("space", " "),
    (
        "rare",
        r#"let <var>=<number>|((<var> += 2))|((<var> *= 2))|printf -v <var> %s <word>|read -r <var> <<<<word>|IFS=,|unset IFS|declare -i <var>=1+1|L[1]=<word>|shift 2|set <text> <text>|rm -f /FILE|{ <var>=<word>; } & wait|cd /"#,
    ),
    (
        "body",
        "<var>=$1|local <var>=<word>|local <var>|<var>=<word>|<var>+=<text>|[ -z \"$1\" ] && return 1|outside && return|declare <var>=<text>|shift",
    ),
    (
        "script",
        "f() { <body>; <body>; }\nA=<text>; B=<text>\n<statement>\n<statement>\n<statement>\n<var>=$(cat /FILE)$<var>\n",
    ),
];

/// The arguments of the server, each unless it is unknown. `None` if the script is declined.
fn followed(script: &str) -> Option<Vec<Option<String>>> {
    let mut sources = Sources::default();
    let mut shell = Shell::new(Files::of_container(), &mut sources);
    shell.knows_environment = true;
    shell.read(&Source::new("start.sh", script)).ok()?;
    let server = shell
        .invocations
        .pop()
        .filter(|it| it.words[0].value == "etcd")?;
    let values = server.words[1..].iter().map(|word| word.value.expose());
    let values = values.map(|value| (!unknown::is_in(value)).then(|| value.to_owned()));
    sources.unfollowed.is_empty().then(|| values.collect())
}

/// The same from bash, unless that reports an error. The program `outside` ends with this exit code.
fn executed(script: &str, code: u8) -> Option<Vec<String>> {
    let dir = tempfile::tempdir().unwrap();
    let programs = format!(
        r#"outside() {{ echo x y; return {code}; }}; etcd() {{ printf '%s\0' "$@" >&9; }}; exec 9>&1 >/dev/null"#
    );
    let script = script.replace("/FILE", &format!("{}/file", dir.path().display()));
    #[expect(clippy::disallowed_methods, reason = "bash is the reference")]
    let mut bash = Command::new("bash");
    bash.env_clear()
        .env("PATH", "/usr/bin:/bin")
        .current_dir(&dir);
    let output = bash
        .args(["-c", &format!("{programs}\n{script}")])
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    output
        .stderr
        .is_empty()
        .then(|| text.split_terminator('\0').map(str::to_owned).collect())
}

#[test]
fn a_generated_script_gives_the_values_of_bash_or_is_declined() {
    let mut random = grammar::random();
    let (mut compared, mut declined, mut wrong) = (0, 0, Vec::new());
    while compared < SCRIPTS {
        let body = grammar::generate(RULES, "script", &mut random);
        let script = format!("#!/bin/bash\n: >/FILE\n{body}etcd \"$A\" \"$B\" \"$C\"\n");
        let codes: &[u8] = if script.contains("outside") {
            &[0, 1]
        } else {
            &[0]
        };
        let Some(real) =
            Option::<Vec<_>>::from_iter(codes.iter().map(|&code| executed(&script, code)))
        else {
            continue;
        };
        compared += 1;
        let own = followed(&script).unwrap_or_else(|| vec![None; 3]);
        declined += usize::from(own.contains(&None));
        let agrees = |real: &Vec<String>| {
            own.iter()
                .zip(real)
                .all(|(own, real)| own.as_ref().is_none_or(|own| own == real))
        };
        if !real.iter().all(agrees) {
            wrong.push(format!("{script}schism: {own:?}\nbash: {real:?}\n"));
        }
    }
    println!("{declined} of {SCRIPTS} scripts are declined, or have an unknown value");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(declined < SCRIPTS / 2);
}
