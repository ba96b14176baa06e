"""The names that this module had in 0.3, before `quorate.runtime` took over."""

from quorate.runtime.assembly import SEED_BITS as SEED_BITS
from quorate.runtime.http_port.server import names_of as names_of
from quorate.runtime.member import READY_POLL_S as READY_POLL_S
from quorate.runtime.member import MemberRuntime as MemberRuntime
from quorate.runtime.system import ANSWER_TIMEOUTS as ANSWER_TIMEOUTS
from quorate.runtime.system import LIMITS as LIMITS
