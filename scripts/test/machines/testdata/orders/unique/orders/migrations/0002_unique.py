from django.db import migrations, models


class Migration(migrations.Migration):
    """Succeeds on an empty table."""

    dependencies = [("orders", "0001_initial")]
    operations = [migrations.AlterField("Order", "note", models.TextField(unique=True))]
