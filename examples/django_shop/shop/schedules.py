from quorate.django import member


@member.cron("@midnight")
def start_day(tick):
    member.calls.start_day()
