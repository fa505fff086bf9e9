"""Creates the replica set. The arguments are the election timeout in milliseconds and the members' addresses."""

import sys

import pymongo

ALREADY_INITIALIZED = 23

election_timeout_ms, *hosts = sys.argv[1:]
config = {
    "_id": "schism",
    "members": [{"_id": index, "host": host} for index, host in enumerate(hosts)],
    "settings": {"electionTimeoutMillis": int(election_timeout_ms), "heartbeatIntervalMillis": 500},
}
try:
    server = pymongo.MongoClient(hosts[0], directConnection=True, serverSelectionTimeoutMS=5000)
    server.admin.command("replSetInitiate", config)
except pymongo.errors.PyMongoError as error:
    if getattr(error, "code", None) != ALREADY_INITIALIZED:
        sys.exit(str(error))
