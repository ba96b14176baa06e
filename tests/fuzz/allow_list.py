"""An allow-list."""

from quorate.transport_zmq.errors import KeyFileError
from quorate.transport_zmq.security.allow_list import AllowList
from tests.fuzz.strange_file import file_of

FILE = file_of("allowed")
KEYS = "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7", "Yne@$w-vo<fVvi]a<NY6T1ed:M$fCG*[IaLV{hID"


def samples():
    return [
        f"# name  roles  public key\nn1 peer {KEYS[0]}\n\n  a name  client,admin   {KEYS[1]}\n".encode(),
        f"ü peer,client,admin {KEYS[1]}\r\n#\r\nn1 peer {KEYS[0]}".encode(),
    ]


def parse(data):
    FILE.write_bytes(data)
    FILE.chmod(0o600)
    try:
        allowed = AllowList(FILE)
    except KeyFileError:
        return False
    assert all(len(key) == 40 and grant.roles for key, grant in allowed.grants.items())
    return True
