#!/usr/bin/env python3
"""Copies deployments with many combinations of TLS and authentication, and requires that clients can write and read in each.

Each product has a table of dimensions, whose values are parts of its configuration. The full products have thousands of
combinations, so the test runs a fixed selection that contains every pair of values that the server accepts.
"""

import argparse
import hashlib
import itertools
import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

# The name of one value for each dimension.
Combination = dict[str, str]
HOSTS = ["192.0.2.1", "192.0.2.2", "192.0.2.3"]


@dataclass
class Deployment:
    files: dict[str, str]
    init_arguments: list[str] = field(default_factory=list)
    # A release to install, for settings that Debian's server lacks.
    version: str = ""
    # A command that must succeed on every server, for a connection that members open only during a failure.
    hook: str = ""


@dataclass
class Product:
    system: str
    # The first value of each dimension is its default.
    dimensions: dict[str, dict[str, Any]]
    # Whether the real server works with a combination, and each of its values has an effect.
    is_sound: Callable[[Combination], bool]
    deployment: Callable[[Combination], Deployment]


def chosen(dimensions: dict[str, dict[str, Any]], combination: Combination, *names: str) -> list[Any]:
    return [dimensions[name][combination[name]] for name in names]


def merged(parts: list[dict[str, Any]]) -> dict[str, Any]:
    """Merges nested mappings. A later value wins."""
    result: dict[str, Any] = {}
    for part in parts:
        for key, value in part.items():
            result[key] = merged([result.get(key, {}), value]) if isinstance(value, dict) else value
    return result


# etcd. Its users are in its data, so no file has a password.

ETCD_CLIENT_TLS = {"cert-file": "/pki/server.crt", "key-file": "/pki/server.key"}
ETCD_CLIENT_AUTH = {**ETCD_CLIENT_TLS, "client-cert-auth": True, "trusted-ca-file": "/pki/ca.crt"}
ETCD_PEER_TLS = {"peer-cert-file": "/pki/peer.crt", "peer-key-file": "/pki/peer.key", "peer-trusted-ca-file": "/pki/ca.crt"}
ETCD_PEER_AUTH = {**ETCD_PEER_TLS, "peer-client-cert-auth": True}
ETCD: dict[str, dict[str, Any]] = {
    "listeners": {
        "plain": "http://192.0.2.1:2379,http://127.0.0.1:2379",
        "tls": "https://192.0.2.1:2379,https://127.0.0.1:2379",
        "plain-first": "http://192.0.2.1:2379,https://192.0.2.1:2479",
        "tls-first": "https://192.0.2.1:2379,http://192.0.2.1:2479",
        "plain-on-loopback": "http://127.0.0.1:2379,https://192.0.2.1:2379",
        "tls-on-loopback": "https://127.0.0.1:2379,http://192.0.2.1:2379",
    },
    "clients": {
        "none": {},
        "certificate": ETCD_CLIENT_TLS,
        "required": ETCD_CLIENT_AUTH,
        "allowed-hostname": {**ETCD_CLIENT_AUTH, "client-cert-allowed-hostname": ["app.example.test"]},
        "automatic": {"auto-tls": True},
    },
    "peers": {
        "plain": {},
        "tls": ETCD_PEER_TLS,
        "required": ETCD_PEER_AUTH,
        "allowed-cn": {**ETCD_PEER_AUTH, "peer-cert-allowed-cn": ["etcd peer"]},
        "allowed-hostname": {**ETCD_PEER_AUTH, "peer-cert-allowed-hostname": ["peer.example.test"]},
        "automatic": {"peer-auto-tls": True},
    },
    "options": {
        "none": {},
        "rsa-ciphers": {"cipher-suites": ["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"]},
        "revocation": {"client-crl-file": "/pki/client.crl", "peer-crl-file": "/pki/peer.crl"},
        "tls-1.3": {"tls-min-version": "TLS1.3"},
        "outgoing-certificates": {"peer-client-cert-file": "/pki/out.crt", "peer-client-key-file": "/pki/out.key"},
    },
    "tokens": {"default": {}, "jwt": {"auth-token": "jwt,pub-key=/pki/jwt.pub,priv-key=/pki/jwt.key,sign-method=RS256"}},
    "syntax": {"variables": None, "flags": None, "yaml": None},
}


def etcd_is_sound(combination: Combination) -> bool:
    if combination["clients"] == "none" and combination["listeners"] != "plain":
        return False
    if combination["options"] == "outgoing-certificates":
        return combination["peers"] not in ("plain", "automatic")
    return combination["options"] == "none" or combination["listeners"] != "plain" or combination["peers"] != "plain"


def etcd_yaml(flags: dict[str, Any]) -> str:
    lines = []
    sections: dict[str, list[str]] = {"client-transport-security": [], "peer-transport-security": []}
    for name, value in flags.items():
        if not name.endswith(("-file", "cert-auth", "auto-tls", "-cn", "-hostname")):
            lines.append(f"{name}: {json.dumps(value)}")
            continue
        section = "peer" if name.startswith("peer-") else "client"
        key = name.removeprefix("peer-").replace("client-cert-allowed", "allowed").replace("cert-allowed", "allowed")
        sections[f"{section}-transport-security"].append(f"  {key}: {json.dumps(value)}")
    for section, entries in sections.items():
        if entries:
            lines += [f"{section}:", *entries]
    return "\n".join(lines) + "\n"


def etcd_text(value: Any) -> str:
    if isinstance(value, list):
        return ",".join(value)
    return "true" if value is True else value


def etcd(combination: Combination) -> Deployment:
    scheme = "http" if combination["peers"] == "plain" else "https"
    listeners = ETCD["listeners"][combination["listeners"]]
    member = {
        "name": "m1",
        "data-dir": "/var/lib/etcd",
        "initial-cluster": ",".join(f"m{number}={scheme}://{host}:2380" for number, host in enumerate(HOSTS, 1)),
        "initial-advertise-peer-urls": f"{scheme}://{HOSTS[0]}:2380",
        "listen-peer-urls": f"{scheme}://{HOSTS[0]}:2380",
        "listen-client-urls": listeners,
        "advertise-client-urls": ",".join(url for url in listeners.split(",") if HOSTS[0] in url),
    }
    flags = merged([member, *chosen(ETCD, combination, "clients", "peers", "options", "tokens")])
    if combination["syntax"] == "yaml":
        files = {"etcd.yml": etcd_yaml(flags)}
    elif combination["syntax"] == "flags":
        words = " ".join(f'"--{name}={etcd_text(value)}"' for name, value in flags.items())
        files = {"etcd.service": f"[Service]\nExecStart=/usr/bin/etcd {words}\n"}
    else:
        lines = [f'ETCD_{name.upper().replace("-", "_")}="{etcd_text(value)}"\n' for name, value in flags.items()]
        files = {"etcd.env": "".join(lines)}
    is_recent = combination["options"] in ("tls-1.3", "outgoing-certificates")
    # etcd 3.4 ignores the allowed names in YAML.
    is_recent |= "allowed-" in files.get("etcd.yml", "")
    return Deployment(files, version="3.5.16" if is_recent else "")


# ZooKeeper. `jaas` is a section of the JAAS file, and every other key is a setting.

DIGEST = "org.apache.zookeeper.server.auth.DigestLoginModule required"
KERBEROS = 'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/pki/zk.keytab" principal="zk/a@EXAMPLE.TEST"'
SASL = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
SASL_DIGEST = {**SASL, "jaas": {"Server": f'{DIGEST} user_app="invented-app"'}}
QUORUM_SASL = {f"quorum.auth.{name}": "true" for name in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")}
ZOOKEEPER: dict[str, dict[str, Any]] = {
    "listeners": {
        "plain": {"clientPort": 2181},
        "tls": {"secureClientPort": 2281},
        "both": {"clientPort": 2181, "secureClientPort": 2281},
        "plain-on-loopback": {"clientPort": 2181, "clientPortAddress": "127.0.0.1", "secureClientPort": 2281},
        "unified": {"clientPort": 2181, "client.portUnification": "true"},
    },
    "clients": {
        "anonymous": {},
        "sasl-required": {**SASL_DIGEST, "sessionRequireClientSASLAuth": "true"},
        "sasl-enforced": {**SASL_DIGEST, "enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl"},
        "kerberos": {**SASL, "sessionRequireClientSASLAuth": "true", "jaas": {"Server": KERBEROS}},
        "digest": {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"},
        "x509": {
            "authProvider.x509": "org.apache.zookeeper.server.auth.X509AuthenticationProvider",
            "enforce.auth.enabled": "true",
            "enforce.auth.schemes": "x509",
        },
    },
    "client-certificates": {"need": {}, "want": {"ssl.clientAuth": "want"}, "none": {"ssl.clientAuth": "none"}},
    "quorum": {"plain": {}, "tls": {"sslQuorum": "true"}, "unified": {"sslQuorum": "true", "portUnification": "true"}},
    "quorum-sasl": {
        "none": {},
        "digest": {
            **QUORUM_SASL,
            "jaas": {
                "QuorumServer": f'{DIGEST} user_peer="invented-peer"',
                "QuorumLearner": f'{DIGEST} username="peer" password="invented-peer"',
            },
        },
        "kerberos": {
            **QUORUM_SASL,
            "quorum.auth.kerberos.servicePrincipal": "zk/_HOST",
            "jaas": {"QuorumServer": KERBEROS, "QuorumLearner": KERBEROS},
        },
    },
    # These keys follow `ssl.` or `ssl.quorum.`.
    "stores": {
        "jks": {
            "keyStore.location": "/pki/key.jks",
            "keyStore.password": "invented-key",
            "trustStore.location": "/pki/trust.jks",
            "trustStore.password": "invented-trust",
        },
        "no-trust-store": {"keyStore.location": "/pki/key.p12", "keyStore.type": "PKCS12", "keyStore.passwordPath": "/pki/password"},
        "pem-tls-1.3": {
            "keyStore.location": "/pki/key.pem",
            "trustStore.location": "/pki/ca.pem",
            "protocol": "TLSv1.3",
            "enabledProtocols": "TLSv1.3",
            "ciphersuites": "TLS_AES_256_GCM_SHA384",
        },
    },
    "syntax": {"zoo.cfg": None, "jvm-flags": None},
}


def zookeeper_is_sound(combination: Combination) -> bool:
    if combination["clients"] == "x509" and (combination["listeners"] == "plain" or combination["client-certificates"] == "none"):
        return False
    if combination["listeners"] != "plain":
        return True
    return combination["client-certificates"] == "need" and (combination["quorum"] != "plain" or combination["stores"] == "jks")


def zookeeper(combination: Combination) -> Deployment:
    # Two servers are enough for connections between members, and each costs a JVM.
    servers = {f"server.{number}": f"{host}:2888:3888" for number, host in enumerate(HOSTS[:2], 1)}
    base = {"tickTime": 2000, "initLimit": 10, "syncLimit": 5, "dataDir": "/var/lib/zookeeper", **servers}
    settings = merged([base, *chosen(ZOOKEEPER, combination, "listeners", "clients", "client-certificates", "quorum", "quorum-sasl")])
    stores = ZOOKEEPER["stores"][combination["stores"]]
    if combination["listeners"] != "plain":
        settings["serverCnxnFactory"] = "org.apache.zookeeper.server.NettyServerCnxnFactory"
        settings.update({f"ssl.{key}": value for key, value in stores.items()})
    if combination["quorum"] != "plain":
        settings.update({f"ssl.quorum.{key}": value for key, value in stores.items()})
    files = {}
    flags = []
    if sections := settings.pop("jaas", None):
        files["jaas.conf"] = "".join(f"{name} {{\n    {module};\n}};\n" for name, module in sections.items())
        flags.append("-Djava.security.auth.login.config=/etc/zookeeper/jaas.conf")
    if combination["syntax"] == "jvm-flags":
        properties = [key for key in settings if key.startswith(("ssl.", "enforce.", "authProvider.", "client.", "session", "serverCnxn"))]
        flags += [f"-Dzookeeper.{key}={settings.pop(key)}" for key in properties]
    if flags:
        files["java.env"] = f'SERVER_JVMFLAGS="{" ".join(flags)}"\n'
    files["zoo.cfg"] = "".join(f"{key}={value}\n" for key, value in settings.items())
    return Deployment(files)


# Redis with Sentinel. Each value has lines for some of the files, and `both` is for redis.conf and sentinel.conf.

REDIS_USERS = [
    "user app on >invented-app ~app:* +@read +@write",
    "user replica on >invented-replica +ping +psync +replconf",
    f"user watcher on #{hashlib.sha256(b'invented-watcher').hexdigest()} allchannels +@all",
]
REDIS_LOGIN = ["masteruser replica", "masterauth invented-replica"]
WATCHER_LOGIN = ["sentinel auth-user main watcher", "sentinel auth-pass main invented-watcher"]
SHARED_PASSWORD = {"redis.conf": ["masterauth invented-redis"], "sentinel.conf": ["sentinel auth-pass main invented-redis"]}
SENTINEL_USERS = ["user default off", "user peer on >invented-peer allchannels +@all"]
SENTINEL_LOGIN = ["sentinel sentinel-user peer", "sentinel sentinel-pass invented-peer"]
TLS_PORTS = {"redis.conf": ["tls-port 6380"], "sentinel.conf": ["tls-port 26380"]}
SENTINEL: dict[str, dict[str, Any]] = {
    "listeners": {
        "plain": {},
        "tls": {**TLS_PORTS, "both": ["port 0", "tls-replication yes"]},
        "both-tls-between": {**TLS_PORTS, "both": ["tls-replication yes"]},
        "both-plain-between": TLS_PORTS,
        "both-on-redis": {"redis.conf": TLS_PORTS["redis.conf"]},
        "both-on-sentinel": {"sentinel.conf": TLS_PORTS["sentinel.conf"]},
    },
    "redis": {
        "open": {},
        "password": {**SHARED_PASSWORD, "redis.conf": ["requirepass invented-redis", *SHARED_PASSWORD["redis.conf"]]},
        "default-user": {**SHARED_PASSWORD, "users.acl": ["user default on >invented-redis ~* &* +@all"]},
        "users": {"redis.conf": ["user default off", *REDIS_USERS, *REDIS_LOGIN], "sentinel.conf": WATCHER_LOGIN},
        "acl-file": {"users.acl": ["user default off", *REDIS_USERS], "redis.conf": REDIS_LOGIN, "sentinel.conf": WATCHER_LOGIN},
        "users-and-open": {"redis.conf": REDIS_USERS},
        "users-and-password": {**SHARED_PASSWORD, "redis.conf": ["requirepass invented-redis", *REDIS_USERS, *REDIS_LOGIN]},
    },
    "sentinel": {
        "open": {},
        "password": {"sentinel.conf": ["requirepass invented-sentinel"]},
        "users": {"sentinel.conf": [*SENTINEL_USERS, *SENTINEL_LOGIN]},
        "acl-file": {"sentinel.acl": SENTINEL_USERS, "sentinel.conf": SENTINEL_LOGIN},
        # Sentinel adds this line when it rewrites its file.
        "rewritten": {"sentinel.conf": ["user default on nopass ~* &* +@all"]},
    },
    # The lines of these two go into each file that has a TLS port.
    "client-certificates": {"required": [], "optional": ["tls-auth-clients optional"], "none": ["tls-auth-clients no"]},
    "keys": {
        "files": ["tls-ca-cert-file /pki/ca.crt"],
        "directory-tls-1.3": ["tls-ca-cert-dir /pki/authorities", "tls-protocols TLSv1.3", "tls-key-file-pass invented-key"],
        "outgoing-tls-1.2": [
            "tls-ca-cert-file /pki/ca.crt",
            "tls-client-cert-file /pki/out.crt",
            "tls-client-key-file /pki/out.key",
            "tls-protocols TLSv1.2",
            "tls-ciphers ECDHE-RSA-AES256-GCM-SHA384",
        ],
    },
}


def sentinel_is_sound(combination: Combination) -> bool:
    return combination["listeners"] != "plain" or (combination["client-certificates"], combination["keys"]) == ("required", "files")


def sentinel(combination: Combination) -> Deployment:
    port = 6380 if combination["listeners"] in ("tls", "both-tls-between") else 6379
    files = {
        "redis.conf": ["port 6379", "dir /var/lib/redis", "appendonly yes", "repl-diskless-sync-delay 0"],
        "sentinel.conf": ["port 26379", f"sentinel monitor main {HOSTS[0]} {port} 2"],
    }
    for part in chosen(SENTINEL, combination, "listeners", "redis", "sentinel"):
        for name, lines in part.items():
            for file in ["redis.conf", "sentinel.conf"] if name == "both" else [name]:
                files.setdefault(file, []).extend(lines)
    for file, acl in (("redis.conf", "users.acl"), ("sentinel.conf", "sentinel.acl")):
        if acl in files:
            files[file].append(f"aclfile /etc/redis/{acl}")
        if any(line.startswith("tls-port") for line in files[file]):
            files[file] += ["tls-cert-file /pki/redis.crt", "tls-key-file /pki/redis.key"]
            files[file] += itertools.chain(*chosen(SENTINEL, combination, "client-certificates", "keys"))
    return Deployment({name: "\n".join(lines) + "\n" for name, lines in files.items()})


# NATS. Each server has its own file, in which `@` becomes its number.

NATS_TLS = {"cert_file": "/pki/server.crt", "key_file": "/pki/server.key", "ca_file": "/pki/ca.crt"}
# A hash has a salt, so the servers' files may have different ones for one password.
BCRYPT = "$2a$11$" + "a" * 52 + "@"
NATS_APP = {"user": "app", "password": "invented-app"}
NATS_SYSTEM = {"accounts": {"SYS": {"users": [{"user": "admin", "password": "invented-admin"}]}}, "system_account": "SYS"}
NATS_ACCOUNTS = merged([NATS_SYSTEM, {"accounts": {"APP": {"jetstream": "enabled", "users": [NATS_APP]}}}])
NATS: dict[str, dict[str, Any]] = {
    "listener": {
        "plain": {},
        "tls": {"tls": {**NATS_TLS, "cipher_suites": ["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"]}},
        "required": {"tls": {**NATS_TLS, "verify": True}},
        "mapped": {"tls": {**NATS_TLS, "verify_and_map": True}},
        "optional": {"tls": NATS_TLS, "allow_non_tls": True},
        "handshake-first": {"tls": {**NATS_TLS, "handshake_first": True}},
        "on-one-server": {"tls": NATS_TLS},
    },
    "clients": {
        "anonymous": {},
        "token": {"authorization": {"token": "invented-token"}},
        "hashed-password": {"authorization": {"user": "app", "password": BCRYPT}},
        "users": {"authorization": {"default_permissions": {"publish": "app.>", "subscribe": "app.>"}, "users": [NATS_APP]}},
        "nkeys": {"authorization": {"users": [{"nkey": "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4"}]}},
        "system-account": NATS_SYSTEM,
        "accounts": {**NATS_ACCOUNTS, "no_auth_user": "app"},
        "operator": {"operator": "/pki/operator.jwt", "system_account": "AINVENTED", "resolver": {"type": "full", "dir": "/var/lib/jwt"}},
    },
    "routes": {
        "plain": {},
        "tls": {"cluster": {"tls": NATS_TLS}},
        "mapped": {"cluster": {"tls": {**NATS_TLS, "verify_and_map": True}}},
        "pinned": {"cluster": {"tls": {**NATS_TLS, "verify_cert_and_check_known_urls": True, "pinned_certs": ["ab" * 32]}}},
    },
    "route-login": {
        "none": {},
        "password": {"cluster": {"authorization": {"user": "route", "password": "invented-route"}}},
        "hashed": {"cluster": {"authorization": {"user": "route", "password": BCRYPT}}},
    },
    "other-listeners": {
        "none": {},
        "https-monitoring": {"https_port": 8443},
        "websocket": {"websocket": {"port": 8080, "tls": NATS_TLS}},
        "leaf-nodes": {"leafnodes": {"port": 7422, "tls": {**NATS_TLS, "verify": True}}},
    },
}


def nats_is_sound(combination: Combination) -> bool:
    # A certificate is mapped to a user, so there must be one.
    if combination["listener"] == "mapped" and combination["clients"] not in ("users", "accounts"):
        return False
    if combination["routes"] == "mapped" and combination["route-login"] == "none":
        return False
    if combination["other-listeners"] == "leaf-nodes" and combination["clients"] not in ("system-account", "accounts", "operator"):
        return False  # with JetStream, leaf nodes need a system account
    return combination["other-listeners"] != "https-monitoring" or combination["listener"] not in ("plain", "on-one-server")


def nats(combination: Combination) -> Deployment:
    login = "" if combination["route-login"] == "none" else "route:invented-route@"
    files = {}
    for number, host in enumerate(HOSTS, 1):
        base = {"server_name": f"s{number}", "listen": f"{host}:4222", "jetstream": {"store_dir": "/var/lib/nats"}}
        parts = json.dumps(merged(chosen(NATS, combination, *NATS))).replace("@", str(number))
        cluster = {"name": "main", "listen": f"{host}:6222", "routes": [f"nats://{login}{other}:6222" for other in HOSTS]}
        settings = merged([base, {"cluster": cluster}, json.loads(parts)])
        if combination["listener"] == "on-one-server" and number != 2:
            del settings["tls"]
        files[f"s{number}.conf"] = "".join(f"{key}: {json.dumps(value, indent=2)}\n" for key, value in settings.items())
    return Deployment(files, version="2.10.27" if combination["listener"] == "handshake-first" else "")


# Patroni. `dcs` stands for the section of the DCS, and `login` is added to each of PostgreSQL's users.

REST_TLS = {"certfile": "/pki/rest.crt", "keyfile": "/pki/rest.key", "cafile": "/pki/ca.crt"}
POSTGRES_TLS = {"ssl": "on", "ssl_cert_file": "/pki/pg.crt", "ssl_key_file": "/pki/pg.key", "ssl_ca_file": "/pki/ca.crt"}
USER_CERTIFICATE = {"sslmode": "verify-full", "sslrootcert": "/pki/ca.crt", "sslcert": "/pki/user.crt", "sslkey": "/pki/user.key"}
DCS_TLS = {"protocol": "https", "cacert": "/pki/ca.crt"}
PATRONI: dict[str, dict[str, Any]] = {
    "postgresql": {
        "md5": {"rule": "host {} all {} md5", "parameters": {}, "login": {}},
        "ldap": {"rule": "host {} all {} ldap ldapserver=ldap.example.test", "parameters": {}, "login": {}},
        "tls-scram": {
            "rule": "hostssl {} all {} scram-sha-256",
            "parameters": POSTGRES_TLS,
            "login": {"sslmode": "require", "channel_binding": "require"},
        },
        "tls-required": {"rule": "hostssl {} all {} md5 clientcert=verify-ca", "parameters": POSTGRES_TLS, "login": USER_CERTIFICATE},
        "tls-cert": {"rule": "hostssl {} all {} cert", "parameters": POSTGRES_TLS, "login": USER_CERTIFICATE},
    },
    "own-connection": {"tcp": False, "socket": True},
    "rest-tls": {
        "plain": {},
        "tls": {"restapi": REST_TLS},
        "optional": {"restapi": {**REST_TLS, "verify_client": "optional"}, "ctl": {"certfile": "/pki/ctl.pem", "insecure": True}},
        "required": {
            "restapi": {**REST_TLS, "verify_client": "required"},
            "ctl": {"certfile": "/pki/ctl.crt", "keyfile": "/pki/ctl.key", "keyfile_password": "invented-key", "cacert": "/pki/ca.crt"},
        },
    },
    "rest-login": {
        "none": {},
        "password": {"restapi": {"authentication": {"username": "admin", "password": "invented-rest"}}},
        "allowlist": {"restapi": {"auth": "admin:invented-rest", "allowlist": ["192.0.2.0/24"]}},
    },
    "dcs": {"etcd3": {}, "etcd": {}, "consul": {"token": "invented-token"}},
    "dcs-tls": {"plain": {}, "tls": DCS_TLS, "required": {**DCS_TLS, "cert": "/pki/dcs.crt", "key": "/pki/dcs.key"}},
    "dcs-login": {"none": {}, "password": {"username": "patroni", "password": "invented-dcs"}},
}
# Members call each other's REST API only in a failover. `reload` makes such a call to each, and needs authentication.
RELOAD = """{{schism}} isolate --user postgres -- env PYTHONPATH=python patronictl -c patroni.yml reload main --force >reloaded
cat reloaded
[ "$(grep -c 'Reload request received' reloaded)" = 2 ]"""


def patroni_is_sound(combination: Combination) -> bool:
    if (combination["postgresql"], combination["own-connection"]) == ("tls-scram", "socket"):
        return False  # channel binding needs TLS
    return combination["dcs"] != "consul" or combination["dcs-login"] == "none"


def patroni(combination: Combination) -> Deployment:
    postgresql = PATRONI["postgresql"][combination["postgresql"]]
    users = {"superuser": "postgres", "replication": "replicator"}
    scopes = itertools.product(("all", "replication"), ("127.0.0.1/32", "192.0.2.0/24"))
    rules = [postgresql["rule"].format(database, network) for database, network in scopes]
    dcs = merged(chosen(PATRONI, combination, "dcs", "dcs-tls", "dcs-login"))
    if combination["dcs"] == "consul":
        dcs.update(host="127.0.0.1:8500", scheme=dcs.pop("protocol", "http"))
    else:
        dcs.update(hosts="192.0.2.11:2379")
    base = {
        "scope": "main",
        "name": "m1",
        combination["dcs"]: dcs,
        "restapi": {"listen": "0.0.0.0:8008", "connect_address": f"{HOSTS[0]}:8008"},
        "bootstrap": {"dcs": {"ttl": 30, "loop_wait": 2, "retry_timeout": 10}},
        "postgresql": {
            "listen": "0.0.0.0:5432",
            "connect_address": f"{HOSTS[0]}:5432",
            "data_dir": "/var/lib/postgresql/main",
            "use_unix_socket": PATRONI["own-connection"][combination["own-connection"]],
            "parameters": postgresql["parameters"],
            "pg_hba": ["local all all peer", *rules],
            "authentication": {kind: {"username": name, "password": f"invented-{name}", **postgresql["login"]} for kind, name in users.items()},
        },
    }
    settings = merged([base, *chosen(PATRONI, combination, "rest-tls", "rest-login")])
    text = "".join(f"{key}: {json.dumps(value)}\n" for key, value in settings.items())
    return Deployment({"patroni.yml": text}, init_arguments=["--servers", "2"], hook=RELOAD)


PRODUCTS = {
    "etcd": Product("etcd", ETCD, etcd_is_sound, etcd),
    "zookeeper": Product("zookeeper", ZOOKEEPER, zookeeper_is_sound, zookeeper),
    "sentinel": Product("redis-sentinel", SENTINEL, sentinel_is_sound, sentinel),
    "nats": Product("nats", NATS, nats_is_sound, nats),
    "patroni": Product("patroni", PATRONI, patroni_is_sound, patroni),
}

SUITE = """name = "access"
[[cell]]
id = "copy"
system = "{system}"
workload = "set"
probe = true
time-limit = "2s"
start-within = "2m"
coverage = {{ min-ok = 1 }}
"""


def all_pairs(product: Product) -> list[Combination]:
    """Repeatedly takes the sound combination with the most pairs of values that no earlier one has."""
    candidates = []
    for values in itertools.product(*product.dimensions.values()):
        combination = dict(zip(product.dimensions, values))
        if product.is_sound(combination):
            candidates.append((combination, set(itertools.combinations(combination.items(), 2))))
    missing = set().union(*(pairs for _, pairs in candidates))
    selected = []
    while missing:
        combination, pairs = max(candidates, key=lambda candidate: len(candidate[1] & missing))
        selected.append(combination)
        missing -= pairs
    return selected


def parse_combination(product: Product, text: str) -> Combination:
    combination = {name: next(iter(values)) for name, values in product.dimensions.items()}
    for entry in text.split(","):
        name, _, value = entry.partition("=")
        if value not in product.dimensions.get(name, {}):
            choices = "; ".join(f"{name}={'|'.join(values)}" for name, values in product.dimensions.items())
            sys.exit(f"unknown value {entry}; choose from {choices}")
        combination[name] = value
    return combination


def describe(combination: Combination) -> str:
    return ",".join(f"{name}={value}" for name, value in combination.items())


def problem_of(schism: Path, system: str, deployment: Deployment, directory: Path) -> str:
    """Copies and runs a deployment. Returns what went wrong, or an empty string."""
    (directory / "files").mkdir()
    for name, text in deployment.files.items():
        (directory / "files" / name).write_text(text)
    # The copy has the name of the built-in system, so that it finds the releases that were installed for that one.
    suite = SUITE.format(system=f"./{system}@{deployment.version}" if deployment.version else f"./{system}")
    init = subprocess.run([schism, "init", f"./{system}", "--from", "files", *deployment.init_arguments], cwd=directory, capture_output=True, text=True, check=False)
    if init.returncode != 0:
        return init.stderr
    if deployment.hook:
        with open(directory / system / "system.toml", "a") as definition:
            definition.write(f"\n[faults.hook]\neffect = 'none'\ninject = 'true'\nverify = {json.dumps(deployment.hook)}\n")
        suite += "faults = [{ at = '100ms', fault = 'hook', target = 'n1', for = '1ms' }]\n"
    (directory / "suite.toml").write_text(suite)
    run = subprocess.run([schism, "run", "suite.toml"], cwd=directory, capture_output=True, text=True, check=False)
    if run.returncode != 0:
        return f"exit code {run.returncode}\n{run.stdout}{run.stderr}"
    history = (directory / "results/access/latest/copy/history.jsonl").read_text()
    successes = [event for event in map(json.loads, history.splitlines()) if event.get("type") == "ok"]
    written = {event["value"] for event in successes if event["f"] == "add"}
    if not any(written.intersection(event["value"]) for event in successes if event["f"] == "final-read"):
        return "no client read a value that was written"
    return ""


def passes(schism: Path, product: Product, combination: Combination) -> bool:
    directory = Path(tempfile.mkdtemp(prefix="tls-and-auth-"))
    start = time.monotonic()
    problem = problem_of(schism, product.system, product.deployment(combination), directory)
    summary = f"{time.monotonic() - start:3.0f} s  {describe(combination)}"
    if problem:
        print(f"FAILED {summary}\n{problem}\nits files are in {directory}\n", flush=True)
        return False
    print(f"passed {summary}", flush=True)
    shutil.rmtree(directory)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("schism", type=Path)
    parser.add_argument("product", choices=PRODUCTS)
    parser.add_argument("combinations", nargs="*", help="such as peers=tls,syntax=yaml; the default is all pairs of values")
    parser.add_argument("--shard", default="1/1", help="such as 2/3, for the second third of the combinations")
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--list", action="store_true", help="print the combinations, and run none")
    args = parser.parse_intermixed_args()
    schism, product = args.schism.resolve(), PRODUCTS[args.product]
    combinations = [parse_combination(product, text) for text in args.combinations] or all_pairs(product)
    shard, shards = map(int, args.shard.split("/"))
    combinations = combinations[shard - 1 :: shards]
    if not 1 <= shard <= shards or not combinations:
        parser.error(f"shard {args.shard} has no combination")
    if args.list:
        print("\n".join(map(describe, combinations)))
        return 0
    for version in sorted({product.deployment(combination).version for combination in combinations} - {""}):
        subprocess.run([schism, "install", f"{product.system}@{version}"], check=True)
    with ThreadPoolExecutor(args.jobs) as pool:
        results = list(pool.map(lambda combination: passes(schism, product, combination), combinations))
    print(f"{sum(results)} of {len(results)} combinations passed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
