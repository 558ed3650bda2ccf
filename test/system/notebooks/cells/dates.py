# %%
import calendar
from datetime import date, datetime, timedelta, timezone
from zoneinfo import ZoneInfo
start = datetime(2024, 2, 28, 9, tzinfo=ZoneInfo('Europe/Oslo'))
# %%
start + timedelta(days=2), start.astimezone(timezone.utc)
# %%
calendar.setfirstweekday(calendar.SUNDAY)
# %%
print(calendar.month(2024, 2))
# %%
import os, time
os.environ['TZ'] = 'Asia/Tokyo'
time.tzset()
# %%
datetime.fromtimestamp(0), time.tzname
# %%
began = time.perf_counter()
# %%
0 <= time.perf_counter() - began < 600
