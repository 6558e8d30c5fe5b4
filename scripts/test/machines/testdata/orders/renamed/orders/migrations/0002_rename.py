import time

from django.db import migrations


def wait_for_orders(apps, schema_editor):
    """Makes sure that some orders are newer than the checkpoint."""
    orders = apps.get_model("orders", "Order").objects
    wanted = orders.count() + 10
    while orders.count() < wanted:
        time.sleep(0.1)


class Migration(migrations.Migration):
    dependencies = [("orders", "0001_initial")]
    operations = [migrations.RunPython(wait_for_orders), migrations.RenameField("Order", "note", "comment")]
